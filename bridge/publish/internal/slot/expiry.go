package slot

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
)

// expiry is the write deadline of one writer. The zero value is no deadline.
type expiry struct {
	mu      sync.Mutex
	at      time.Time
	timer   *time.Timer
	expired chan struct{} // closed when the deadline passes
}

// passed returns a channel that is closed when the deadline passes.
func (e *expiry) passed() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.expired == nil {
		e.expired = make(chan struct{})
	}
	return e.expired
}

// deadline returns the time that was set last.
func (e *expiry) deadline() time.Time {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.at
}

// set changes the deadline, even for a write that is already blocked. The zero time means no deadline.
func (e *expiry) set(t time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()

	e.at = t
	if e.timer != nil {
		e.timer.Stop()
		e.timer = nil
	}
	if e.expired == nil || chans.IsClosed(e.expired) {
		e.expired = make(chan struct{})
	}
	if t.IsZero() {
		return
	}

	expired := e.expired
	if wait := time.Until(t); wait <= 0 {
		close(expired)
	} else {
		var timer *time.Timer
		timer = time.AfterFunc(wait, func() {
			e.mu.Lock()
			defer e.mu.Unlock()
			if e.timer == timer {
				close(expired)
			}
		})
		e.timer = timer
	}
}
