package owner

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/mesh"
)

// zigbeeFile stores the state of the Zigbee assist for each stick, from a clean stop to the next start.
// The file is secret, because an undelivered response from a stick may contain the network key.
const zigbeeFile = "zigbee.json"

// longestRestart is how long the state stays valid. The limit exists because a replug goes unnoticed
// while no agent is running. After a longer stop, a program without the assist is hung up, and a program
// with the assist has to reset its stick.
const longestRestart = 10 * time.Second

// savedZigbee is the content of zigbeeFile.
type savedZigbee struct {
	Stop   moment            `json:"stop,omitzero"`
	Sticks map[string][]byte `json:"sticks,omitempty"`
}

// moment is a point in time that needs no wall clock: the host's boot ID, its uptime, and the agent's epoch.
type moment struct {
	Boot   string        `json:"boot"`
	Uptime time.Duration `json:"uptime_ns"`
	Epoch  uint64        `json:"epoch"`
}

// follows reports whether m is the first start after stop, and came soon after it. Otherwise the sticks may
// have lost their power, or another program may have used them, such as an older release.
func (m moment) follows(stop moment) bool {
	return m.Boot == stop.Boot && m.Epoch == stop.Epoch+1 && m.Uptime-stop.Uptime <= longestRestart
}

// zigbeeState carries the state of the Zigbee assist over a restart of the agent.
type zigbeeState struct {
	file  *state.File[savedZigbee]
	store *mesh.Store // provides the epoch
	clock events.Clock
}

// openZigbeeState reads the file. If clock is nil, it uses this host's clock.
func openZigbeeState(store *mesh.Store, clock events.Clock, log *slog.Logger) zigbeeState {
	file := state.Open[savedZigbee](store.Dir(), zigbeeFile, "Zigbee programs with assist reset their sticks", log)
	return zigbeeState{file, store, cmp.Or[events.Clock](clock, events.HostClock{})}
}

func (z zigbeeState) now() moment {
	boot, uptime := z.clock.Boot()
	return moment{boot, uptime, z.store.Epoch()}
}

// consume removes the states from the file, and returns them if they are still valid. If they stayed in
// the file, a start after a crash would continue with outdated frame numbers.
func (z zigbeeState) consume() map[string][]byte {
	saved := z.file.Get()
	if len(saved.Sticks) == 0 || z.file.Put(savedZigbee{}) != nil || !z.now().follows(saved.Stop) {
		return nil
	}
	return saved.Sticks
}

func (z zigbeeState) put(all map[string][]byte) {
	_ = z.file.Put(savedZigbee{z.now(), all}) // the file logs a failure
}
