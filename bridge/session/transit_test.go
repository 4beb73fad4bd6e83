package session_test

import (
	"errors"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// TestHeldUpBytes delays a command in the network after an idle period. The owner must reject it only if it is too
// old, even when the clocks drift or wrap.
func TestHeldUpBytes(t *testing.T) {
	const way, zwave, days = 100 * milli, 1500 * milli, 24 * time.Hour
	for name, c := range map[string]struct {
		maxStale, rest, heldUp time.Duration
		drift                  time.Duration // drift of the owner's clock per 10 s
		isLate                 bool
	}{
		"the consumer still waits":   {zwave, time.Minute, 2100 * milli, 0, false},
		"it has given up":            {zwave, time.Minute, 2300 * milli, 0, true},
		"the first frame":            {zwave, 0, 2000 * milli, 0, false},
		"the first frame, late":      {zwave, 0, 3000 * milli, 0, true},
		"within max_stale":           {10 * time.Second, time.Minute, 9900 * milli, 0, false},
		"after max_stale":            {10 * time.Second, time.Minute, 10100 * milli, 0, true},
		"no max_stale":               {0, time.Minute, time.Hour, 0, false},
		"a fast clock":               {zwave, days, 2100 * milli, 5 * milli, false},
		"a slow clock":               {zwave, days, 2300 * milli, -5 * milli, true},
		"the TRANSIT's clock wraps":  {zwave, 50 * days, 2100 * milli, 0, false},
		"it wraps, and is late then": {zwave, 50 * days, 3000 * milli, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			w, consumer, owner := newWire(t, session.Pace{}, way)
			consumer.SetStamping()
			consumer.SetMaxStale(c.maxStale)
			consumer.SetRoundTrip(2 * way)
			owner.SetRoundTrip(2 * way)

			delay, data := 2*way, 0 // includes the one-way delay of ACCEPT
			send := func() (err error) {
				w.each(consumer.Output(w.now, nil), func(f session.Frame) {
					var event session.Event
					event, err = owner.Input(w.now+delay, f)
					data += len(event.Data)
				})
				return err
			}

			step := max(10*time.Second, c.rest/8640)
			for until := w.now + c.rest; w.now < until; w.now, delay = w.now+step, delay+c.drift {
				consumer.Ping()
				if err := send(); err != nil {
					t.Fatal(err)
				}
			}

			delay += c.heldUp
			consumer.Write(w.now, []byte("open"))
			err := send()

			if errors.Is(err, session.ErrLate) != c.isLate {
				t.Errorf("Input = %v; want ErrLate: %v", err, c.isLate)
			}
			if errors.Is(err, session.ErrProtocol) {
				t.Errorf("Input = %v, want no protocol error", err)
			}
			if (data == 0) != c.isLate {
				t.Errorf("the owner accepted %d bytes; want none: %v", data, c.isLate)
			}
			if owner.Next() != uint64(data) {
				t.Errorf("Next = %d, want %d", owner.Next(), data)
			}
		})
	}
}
