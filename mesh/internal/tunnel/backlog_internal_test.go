package tunnel

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestBacklog: a full backlog waits for a message to come out. If none does, it waits once, and
// then lets a flood pass.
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
		b.done() // a handshake leaves wireguard-go too, and makes no room in advance
		if took := adding(maxBacklog); took != 0 {
			t.Errorf("%d messages waited %v", maxBacklog, took)
		}
		time.AfterFunc(time.Millisecond, b.done)
		if took := adding(1); took != time.Millisecond {
			t.Errorf("one more waited %v, want until one came out", took)
		}
		if took := adding(bypassCount); took != backlogTimeout {
			t.Errorf("a flood waited %v, want %v", took, backlogTimeout)
		}
		if took := adding(2 * maxBacklog); took != backlogTimeout {
			t.Errorf("after the flood the backlog waited %v, want %v", took, backlogTimeout)
		}
	})
}
