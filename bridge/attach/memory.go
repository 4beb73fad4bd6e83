package attach

import (
	"maps"
	"slices"
	"sync"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
)

// Memory is what an Attacher needs at its next start, before it has reached any owner. A program
// stores it as JSON. Its maps are never changed in place.
type Memory struct {
	// Version is 1. An Attacher ignores the Memory of another version.
	Version int `json:"version"`
	// Lines has the line settings of the rules, by the device of PTY attachments.
	Lines map[string]line.Settings `json:"lines,omitempty"`
	// Links has the links of PTY attachments, by their path. A killed process cannot remove them.
	Links map[string]MadeLink `json:"links,omitempty"`
}

// MadeLink is a link to a PTY.
type MadeLink struct {
	Node   string `json:"node"`             // the PTY, such as /dev/pts/130
	User   int    `json:"user,omitempty"`   // as in Requester
	Groups []int  `json:"groups,omitempty"` // as in Requester
}

const (
	memoryVersion = 1
	// maxRemembered bounds each map of a Memory: local users can attach under many names. A new
	// entry then replaces an arbitrary one.
	maxRemembered = 1000
)

// remembered has the Memory of an Attacher. It is safe for concurrent use.
type remembered struct {
	store func(Memory)

	mu sync.Mutex // held during store, so that the last call has the newest Memory
	Memory
}

func recall(c Config) *remembered {
	m := &remembered{store: c.OnMemory, Memory: c.Memory}
	if m.Version != memoryVersion {
		m.Memory = Memory{Version: memoryVersion}
	}
	return m
}

// line returns the line settings of a device's rule; zero: they are not known.
func (m *remembered) line(device string) line.Settings {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Lines[device]
}

// noteRule notes the line settings of a device's rule. An owner of 0.1.0 publishes only those in
// force, which a session may have left. So these count only while no others are known.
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

func (m *remembered) links() map[string]MadeLink {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Links
}

// noteLink notes that the link at path was made.
func (m *remembered) noteLink(path string, made MadeLink) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if known := m.Links[path]; known.Node != made.Node || known.User != made.User || !slices.Equal(known.Groups, made.Groups) {
		m.Links = with(m.Links, path, made)
		m.store(m.Memory)
	}
}

// forgetLink notes that the link at path is gone for good.
func (m *remembered) forgetLink(path string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, known := m.Links[path]; known {
		m.Links = maps.Clone(m.Links)
		delete(m.Links, path)
		m.store(m.Memory)
	}
}

// with returns a copy of all that has this entry.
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
