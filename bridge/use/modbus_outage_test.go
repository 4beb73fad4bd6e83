package use_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

// With the protocol, no timeout would help against an outage. A unit that is too slow is still reported afterwards.
func TestOutageIsNoReasonToRaiseTheTimeout(t *testing.T) {
	const within = 400 * time.Millisecond
	for name, delay := range map[string]func(w *busFixture, u *use.Use){
		"the request is held up": func(w *busFixture, u *use.Use) {
			w.stall(within - 10*time.Millisecond)
			_ = u.Send(request(3, 1))
			time.Sleep(within + 50*time.Millisecond)
			w.says(value(1))
		},
		"the response is held up": func(w *busFixture, u *use.Use) {
			_ = u.Send(request(3, 1))
			time.Sleep(250 * time.Millisecond) // the owner has acknowledged the request
			w.stall(3 * time.Second)
			w.says(value(1))
		},
		"the stream breaks": func(w *busFixture, u *use.Use) {
			w.Set(func() { w.Down = true })
			w.Cut()
			for range 60 {
				_ = u.Send(request(3, 1))
				time.Sleep(500 * time.Millisecond)
			}
			w.Set(func() { w.Down = false })
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBus(t, busRule(), func(t *testing.T, w *busFixture) {
				u, record := w.start(use.Options{AnswerWithin: within})
				w.swallow()
				delay(w, u)
				time.Sleep(10 * time.Second)
				if got := record.Problem(); !got.IsZero() || record.Counts().Answered > 0 {
					t.Errorf("the problem is %q with %+v, want none and no response", got, record.Counts())
				}

				_ = u.Send(request(3, 2))
				time.Sleep(within + 50*time.Millisecond)
				w.says(value(2))
				if got := record.Problem().Code; got != problem.ModbusAnswerLate {
					t.Errorf("after a slow response, the problem is %q, want %s", got, problem.ModbusAnswerLate)
				}
			})
		})
	}
}
