package use

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/standstill"
)

// firstWaitSleep measures how long this host is suspended while a use waits for its first session. Go's monotonic clock
// stops meanwhile, so a command that was written before a laptop's lid was closed would otherwise arrive next morning.
// Later suspends do not count, because the owner's hold time then ends the wait, and a working program must keep its port.
//
// The zero value measures nothing. It is not safe for concurrent use.
type firstWaitSleep struct {
	step      func() time.Duration // see standstill.SleepSteps; nil once the use has had a session
	total     time.Duration
	atAttempt time.Duration // total when the latest attempt began
}

// update returns the total.
func (s *firstWaitSleep) update() time.Duration {
	if s.step != nil {
		s.total += s.step()
	}
	return s.total
}

// interruptsAttempt reports whether the host was suspended during the latest attempt for the first session. The
// attempt's own timer has then outlasted the time that the program may wait.
func (s *firstWaitSleep) interruptsAttempt() bool {
	return s.step != nil && s.total-s.atAttempt >= standstill.MinPause
}

// countSleep makes suspends count until the first session. slept is like Config.Slept.
func (d *decider) countSleep(slept func() time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sleep.step = standstill.SleepSteps(slept)
}
