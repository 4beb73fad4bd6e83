package consumer

import (
	"cmp"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/mesh"
)

// nodeIDsFile lists the attachments and offers whose Z-Wave sticks use 16-bit node IDs, from a clean stop to the next
// start. Z-Wave JS reconnects after such a restart, and does not repeat the setting.
const nodeIDsFile = "zwave.json"

// maxNodeIDMemories is the number of memories above which the empty ones are removed. Local users can attach under any
// number of names.
const maxNodeIDMemories = 1000

// savedNodeIDs is the content of nodeIDsFile. It is valid only for the next epoch in the same boot of the host.
type savedNodeIDs struct {
	Boot  string `json:"boot"`
	Epoch uint64 `json:"epoch"`
	// Until holds the host's uptime at which each memory expires.
	Until map[string]time.Duration `json:"until_ns"`
}

// nodeIDMemories holds the use.NodeIDMemory of each attachment and offer, and carries them over a restart of the agent.
// It is safe for concurrent use.
type nodeIDMemories struct {
	file  *state.File[savedNodeIDs]
	store *mesh.Store // provides the epoch
	clock events.Clock

	mu  sync.Mutex
	all map[string]*use.NodeIDMemory
}

// openNodeIDMemories reads the file. If clock is nil, it uses this host's clock.
func openNodeIDMemories(store *mesh.Store, clock events.Clock, log *slog.Logger) *nodeIDMemories {
	file := state.Open[savedNodeIDs](store.Dir(), nodeIDsFile, "Z-Wave JS may ignore reports once its stick has lost power", log)
	m := &nodeIDMemories{file: file, store: store, clock: cmp.Or[events.Clock](clock, events.HostClock{}), all: map[string]*use.NodeIDMemory{}}

	saved := file.Get()
	boot, uptime := m.clock.Boot()
	if saved.Boot != boot || saved.Epoch+1 != store.Epoch() {
		return m
	}

	for key, until := range saved.Until {
		m.all[key] = &use.NodeIDMemory{}
		m.all[key].Keep(until - uptime)
	}
	return m
}

// of returns the memory for a device at an attachment's path or address. where is empty for an offer.
func (m *nodeIDMemories) of(where, device string) *use.NodeIDMemory {
	m.mu.Lock()
	defer m.mu.Unlock()

	key := device + " " + where
	if known, ok := m.all[key]; ok {
		return known
	}

	if len(m.all) >= maxNodeIDMemories {
		maps.DeleteFunc(m.all, func(_ string, memory *use.NodeIDMemory) bool { return memory.KeptFor() == 0 })
	}
	m.all[key] = &use.NodeIDMemory{}
	return m.all[key]
}

// save writes the file, if there is anything to remember. Call it after all uses have ended.
func (m *nodeIDMemories) save() {
	m.mu.Lock()
	defer m.mu.Unlock()

	boot, uptime := m.clock.Boot()
	saved := savedNodeIDs{Boot: boot, Epoch: m.store.Epoch(), Until: map[string]time.Duration{}}
	for key, memory := range m.all {
		if left := memory.KeptFor(); left > 0 {
			saved.Until[key] = uptime + left
		}
	}

	if len(saved.Until) > 0 {
		_ = m.file.Put(saved) // the file logs a failure
	}
}
