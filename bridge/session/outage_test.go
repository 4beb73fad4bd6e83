package session_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// TestOutage checks the reported outage length when an End writes "abc" at 10 s and "def" at 12 s, and its peer
// resumes at 17 s.
func TestOutage(t *testing.T) {
	for _, test := range []struct {
		name  string
		heard time.Duration // when the peer's last frame came
		next  uint64
		want  time.Duration
	}{
		{"nothing has arrived", time.Second, 0, 7 * time.Second},
		{"a part of the first write has arrived", time.Second, 1, 7 * time.Second},
		{"the first write has arrived", time.Second, 3, 5 * time.Second},
		{"all has arrived, and waits for a slow program", time.Second, 6, 0},
		{"the link is slow, but the peer is heard", 16500 * time.Millisecond, 0, 500 * time.Millisecond},
	} {
		e := session.NewEnd(0)
		if err := e.Connect(0, 0, session.DefaultWindow); err != nil {
			t.Fatal(err)
		}
		e.Write(10*time.Second, []byte("abc"))
		e.Write(12*time.Second, []byte("def"))
		if _, err := e.Input(test.heard, session.Frame{Type: session.TypePing, Payload: make([]byte, 8)}); err != nil {
			t.Fatal(err)
		}

		if have := e.Outage(17*time.Second, test.next); have != test.want {
			t.Errorf("%s: the outage is %v, want %v", test.name, have, test.want)
		}
	}
}
