package session_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// TestAckTimeout checks how long a sender waits for an ACK before it abandons the stream.
func TestAckTimeout(t *testing.T) {
	const s = time.Second
	full := session.Pace{Gap: 500 * milli}
	for name, c := range map[string]struct {
		isPatient                 bool
		pace                      session.Pace
		maxStale, roundTrip, want time.Duration
	}{
		"a short round trip":  {true, full, 0, 200 * milli, 4600 * milli},
		"a long one":          {true, full, 0, 3 * s, 13 * s},
		"the wait is bounded": {true, full, 0, 6 * s, 18 * s},
		"not patient":         {false, full, 0, 3 * s, 5 * s},
		"a free line":         {true, session.Pace{}, 0, 3 * s, 5 * s},
		"bytes have an age":   {true, full, time.Minute, 3 * s, 5 * s},
		"a line only metered": {true, session.Pace{Metered: true}, 0, 3 * s, 5 * s},
	} {
		t.Run(name, func(t *testing.T) {
			w, owner, _ := newWire(t, c.pace, c.roundTrip/2)
			if c.isPatient {
				owner.SetPatient()
			}
			owner.SetPingAfter(session.MeteredPing)
			owner.SetMaxStale(c.maxStale)
			owner.SetRoundTrip(c.roundTrip)

			w.isCut = true
			w.write(owner, 16)
			if before, at := owner.Check(w.now+c.want-milli), owner.Check(w.now+c.want); before != nil || at == nil {
				t.Errorf("Check = %v just before %v and %v at that time, want nil and then an error", before, c.want, at)
			}
		})
	}
}
