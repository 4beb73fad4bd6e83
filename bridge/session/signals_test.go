package session_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// signalAfter returns the frames for a signal from the time 1 s, which is sent at 5 s after change has replaced the End.
func signalAfter(t testing.TB, maxStale time.Duration, change func(*session.End) *session.End) []byte {
	t.Helper()
	e := session.NewEnd(0)
	if ok, err := e.Control(session.Control{Kind: session.KindBreak, Millis: 250}); !ok {
		t.Fatal(err)
	}
	session.DateSignal(e, time.Second)

	e = change(e)
	e.SetMaxStale(maxStale)
	if err := e.Connect(5*time.Second, 0, 1000); err != nil {
		t.Fatal(err)
	}
	return e.Output(5*time.Second, nil)
}

func unchanged(e *session.End) *session.End { return e }

func TestAgeOfASignal(t *testing.T) {
	restored := func(e *session.End) *session.End {
		next, err := session.Restore(0, e.Save())
		if err != nil {
			t.Fatal(err)
		}
		return next
	}
	suspended := func(e *session.End) *session.End {
		e.AddSleep(time.Minute)
		return e
	}

	for name, c := range map[string]struct {
		wire       []byte
		wantMillis uint32
	}{
		"with a limit":    {signalAfter(t, time.Second, unchanged), 4000},
		"after a restart": {signalAfter(t, time.Second, restored), 4000},
		"after a suspend": {signalAfter(t, time.Second, suspended), 64000},
		"without a limit": {signalAfter(t, 0, unchanged), 0},
	} {
		owner := session.NewEnd(0)
		var last session.Event
		for wire := c.wire; len(wire) > 0; {
			frame, n, err := session.Decode(wire)
			if err == nil {
				last, err = owner.Input(0, frame)
			}
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			wire = wire[n:]
		}

		if last.Control.Kind != session.KindBreak || last.SignalDate.Millis != c.wantMillis {
			t.Errorf("%s: got kind %d with an age of %d ms, want a break with %d ms", name, last.Control.Kind, last.SignalDate.Millis, c.wantMillis)
		}
	}
}
