package client

import "time"

// deadline is the read or write deadline of a portConn. The zero value never passes. stream.mu guards it.
type deadline struct {
	hasPassed bool
	timer     *time.Timer
}

// set replaces the deadline; the zero time removes it. When it passes, all goroutines that wait on s wake up. The
// caller holds s.mu.
func (d *deadline) set(s *stream, t time.Time) {
	if d.timer != nil {
		d.timer.Stop()
	}
	*d = deadline{}
	if t.IsZero() {
		return
	}

	left := time.Until(t)
	if left <= 0 {
		d.hasPassed = true
		s.changed.Broadcast()
		return
	}

	var timer *time.Timer
	timer = time.AfterFunc(left, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if d.timer == timer { // otherwise set was called while the timer fired
			d.hasPassed = true
			s.changed.Broadcast()
		}
	})
	d.timer = timer
}
