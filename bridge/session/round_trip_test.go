package session_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// TestDeadlinesFollowRoundTrip checks that an End measures the round trip with several PINGs in flight, and
// extends its timeouts by that time. The extension ends once ACKs arrive quickly again.
func TestDeadlinesFollowRoundTrip(t *testing.T) {
	const slow = 1900 * time.Millisecond
	a, b := &peer{end: session.NewEnd(0)}, &peer{end: session.NewEnd(0)}
	pass := func(now time.Duration, from, to *peer) {
		t.Helper()
		from.flush(now)
		if err := to.arrive(now, from, len(from.wire)); err != nil {
			t.Fatal(err)
		}
	}
	wantDeadline := func(at time.Duration) {
		t.Helper()
		if a.end.Check(at-1) != nil || a.end.Check(at) == nil {
			t.Errorf("the stream is not given up at %v", at)
		}
	}

	for _, p := range []*peer{a, b} {
		if err := p.end.Connect(0, 0, session.DefaultWindow); err != nil {
			t.Fatal(err)
		}
	}

	a.end.Ping()
	a.end.Write(0, []byte("x"))
	pass(0, a, b)
	a.flush(time.Second) // a second PING, which stays in flight
	wantDeadline(session.UnackedDeadAfter)
	pass(slow, b, a)
	if got := a.end.RoundTrip(); got != slow {
		t.Errorf("the round trip is %v, want %v", got, slow)
	}
	wantDeadline(slow + session.UnackedDeadAfter + slow)

	acknowledge := func(now time.Duration) {
		b.end.Delivered(now, 1)
		b.end.AckNow(now)
		pass(now, b, a)
	}
	acknowledge(2 * time.Second)
	wantDeadline(2*time.Second + session.DeadAfter + slow)

	a.wire = nil // that PING is lost
	a.end.Write(3*time.Second, []byte("y"))
	pass(3*time.Second, a, b)
	acknowledge(3 * time.Second)
	wantDeadline(3*time.Second + session.DeadAfter)

	a.end.SetRoundTrip(time.Hour)
	wantDeadline(3*time.Second + session.DeadAfter + session.MaxRoundTrip)
}
