package nodeids

import (
	"sync"
	"time"
)

// keptFor is how long a closed attachment remembers 16-bit node IDs. Z-Wave JS reopens a lost port within
// seconds, and continues as before. After a longer pause, a different program may open the port.
const keptFor = time.Minute

// Memory tells an attachment's next use that its Z-Wave stick has confirmed 16-bit node IDs. The zero value
// remembers nothing. It is safe for concurrent use, and acquires no other lock.
type Memory struct {
	mu        sync.Mutex
	isWide    bool
	uses      int       // the number of running uses
	keptUntil time.Time // valid only if uses is 0
}

// KeptFor returns how much longer the memory lasts if no program has the port open. It returns 0 if the next use
// would not repeat the setting.
func (m *Memory) KeptFor() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.keptForLocked()
}

func (m *Memory) keptForLocked() time.Duration {
	switch {
	case !m.isWide:
		return 0
	case m.uses > 0:
		return keptFor
	}
	return max(0, time.Until(m.keptUntil))
}

// Keep continues a memory of the previous process. d is the remaining part of its KeptFor.
func (m *Memory) Keep(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isWide = true
	m.keptUntil = time.Now().Add(min(d, keptFor))
}

func (m *Memory) set(isWide bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isWide = isWide
}

// enter records that a use runs, until it calls leave.
func (m *Memory) enter() (leave func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isWide = m.keptForLocked() > 0
	m.uses++

	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.uses--
		m.keptUntil = time.Now().Add(keptFor)
	}
}
