package dialogue

import (
	"testing"
	"time"
)

// A pause of the agent must count like an equal delay by the link, wherever between two ticks of the pulse it begins.
func TestPauseBeforeSlowResponse(t *testing.T) {
	const deviceTime, ms = 3 * time.Second, time.Millisecond
	for _, c := range []struct {
		name                 string
		pause, link, timeout time.Duration
		isLate               bool
	}{
		{name: "a brief pause", pause: 200 * ms},
		{name: "a pause just below the limit", pause: blindDelay - ms},
		{name: "a pause and a lost packet", pause: 200 * ms, link: 200 * ms},
		{name: "a delay just below the limit", link: blindDelay - ms},
		{name: "a delay just above the limit", link: blindDelay + ms, isLate: true},
		{name: "a long pause", pause: blindDelay + pulseInterval + ms, isLate: true},
		{name: "a pause and a stall", pause: 300 * ms, link: 300 * ms, isLate: true},
		{name: "a brief pause past a known timeout", pause: 200 * ms, timeout: deviceTime + 100*ms, isLate: true},
	} {
		for _, sinceTick := range []time.Duration{0, pulseInterval / 2, pulseInterval} {
			d := New(Config{IsSocket: true}, &Memory{})
			d.program.timeout = c.timeout

			now := time.Now()
			r := &exchange{at: now.Add(-deviceTime - c.link)}
			if c.pause > 0 {
				r.unseen = sinceTick + c.pause
			}
			d.measureLocked(r, deviceTime, now)
			if got := d.late.mayHaveTimedOutLocked(r, now); got != c.isLate {
				t.Errorf("%s, %v after a tick: late is %t, want %t", c.name, sinceTick, got, c.isLate)
			}
		}
	}
}
