package attach

import (
	"maps"
	"slices"
	"sync"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
)

// Memory is the state that an Attacher needs at its next start, before it has reached any owner. The
// caller stores it as JSON. Its maps are never modified in place.
type Memory struct {
	// Version is 1. An Attacher ignores a Memory with any other version.
	Version int `json:"version"`
	// Lines holds the line settings from each device's rule, keyed by the device name of a PTY attachment.
	Lines map[string]line.Settings `json:"lines,omitempty"`
	// Links holds the links of PTY attachments, keyed by path. A killed process cannot remove its links,
	// so the next process does.
	Links map[string]MadeLink `json:"links,omitempty"`
	// ZWave holds the device names of the attachments that last found a Z-Wave stick. Their programs wait for it.
	ZWave map[string]bool `json:"zwave,omitempty"`
	// Undelivered holds the IDs of the listening sockets whose clients had bytes for the device when the Attacher stopped. If the
	// store does not pass those clients on, the next Attacher counts a gap.
	Undelivered map[string]bool `json:"undelivered,omitempty"`
}

// MadeLink describes a link to a PTY that an Attacher has created.
type MadeLink struct {
	Node   string `json:"node"`             // the PTY, such as /dev/pts/130
	User   int    `json:"user,omitempty"`   // the Requester's user ID
	Groups []int  `json:"groups,omitempty"` // the Requester's group IDs
	// IsIdle means that the PTY was closed and empty when the Attacher stopped cleanly, and that no keeper had it.
	IsIdle bool `json:"idle,omitempty"`
}

const (
	memoryVersion = 1
	// maxRemembered limits the size of each map in a Memory, because local users can attach under any
	// number of names. In a full map, a new entry replaces an arbitrary one.
	maxRemembered = 1000
)

// remembered holds the Memory of an Attacher, and stores each change. It is safe for concurrent use.
type remembered struct {
	store func(Memory)

	mu sync.Mutex // also held while store runs, so that its last call gets the newest Memory
	Memory
}

func recall(c Config) *remembered {
	m := &remembered{store: c.OnMemory, Memory: c.Memory}
	if m.Version != memoryVersion {
		m.Memory = Memory{Version: memoryVersion}
	}
	return m
}

// line returns the line settings of a device's rule, or zero if they are unknown.
func (m *remembered) line(device string) line.Settings {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Lines[device]
}

// noteRule records the line settings of a device's rule. A registry entry without room for them has only the
// current settings, which an earlier session may have changed. So those are used only while no other
// settings are known.
func (m *remembered) noteRule(device string, target use.Target) {
	m.mu.Lock()
	defer m.mu.Unlock()
	known, s := m.Lines[device], target.RuleLine
	if s.IsZero() && known.IsZero() {
		s = target.Line
	}
	if s.Check() == nil && s != known {
		m.Lines = with(m.Lines, device, s)
		m.store(m.Memory)
	}
}

// WasZWave implements local.ZWaveMemory.
func (m *remembered) WasZWave(device string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ZWave[device]
}

// SetZWave implements local.ZWaveMemory.
func (m *remembered) SetZWave(device string, is bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.setFlagLocked(&m.ZWave, device, is)
}

// swapUndelivered sets an attachment's entry in Memory.Undelivered, and returns its previous value.
func (m *remembered) swapUndelivered(id string, is bool) (was bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	was = m.Undelivered[id]
	m.setFlagLocked(&m.Undelivered, id, is)
	return was
}

// setFlagLocked adds a key to one of the Memory's sets, or removes it. mu is held.
func (m *remembered) setFlagLocked(set *map[string]bool, key string, is bool) {
	if (*set)[key] == is {
		return
	}

	*set = with(*set, key, true)
	if !is {
		delete(*set, key)
	}
	m.store(m.Memory)
}

func (m *remembered) links() map[string]MadeLink {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Links
}

// noteLink records that the link at path was created.
func (m *remembered) noteLink(path string, made MadeLink) {
	m.mu.Lock()
	defer m.mu.Unlock()

	known := m.Links[path]
	isSameUser := known.User == made.User && slices.Equal(known.Groups, made.Groups)
	if known.Node != made.Node || known.IsIdle || !isSameUser {
		m.Links = with(m.Links, path, made)
		m.store(m.Memory)
	}
}

// noteIdle sets MadeLink.IsIdle for the link at path, until the next noteLink.
func (m *remembered) noteIdle(path string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if made, isKnown := m.Links[path]; isKnown {
		made.IsIdle = true
		m.Links = with(m.Links, path, made)
		m.store(m.Memory)
	}
}

// forgetLink records that the link at path was removed permanently.
func (m *remembered) forgetLink(path string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, known := m.Links[path]; known {
		m.Links = maps.Clone(m.Links)
		delete(m.Links, path)
		m.store(m.Memory)
	}
}

// with returns a copy of all in which key maps to value. It drops other entries to stay within maxRemembered.
func with[V any](all map[string]V, key string, value V) map[string]V {
	next := map[string]V{}
	maps.Copy(next, all)
	delete(next, key)
	for other := range next {
		if len(next) < maxRemembered {
			break
		}
		delete(next, other)
	}
	next[key] = value
	return next
}
