package tunnel

import (
	"testing"
	"testing/synctest"
	"time"
)

// When the backlog is full, add blocks until a message is done. If none is, add times out once, and then lets
// bypassCount messages through without waiting.
func TestBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBacklog()
		adding := func(n int) time.Duration {
			began := time.Now()
			for range n {
				b.add()
			}
			return time.Since(began)
		}

		b.done() // done is also called for handshakes, which must not create extra room
		if took := adding(maxBacklog); took != 0 {
			t.Errorf("adding %d messages took %v, want 0", maxBacklog, took)
		}

		time.AfterFunc(time.Millisecond, b.done)
		if took := adding(1); took != time.Millisecond {
			t.Errorf("adding to a full backlog took %v, want 1ms", took)
		}

		if took := adding(bypassCount); took != backlogTimeout {
			t.Errorf("a flood waited %v, want %v", took, backlogTimeout)
		}
		if took := adding(2 * maxBacklog); took != backlogTimeout {
			t.Errorf("after the flood the backlog waited %v, want %v", took, backlogTimeout)
		}
	})
}
