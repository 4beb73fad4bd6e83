package link

import (
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// sleepPollInterval is how often a busy link asks whether its host was suspended. The kernel needs longer than that
// to suspend and resume, and the monotonic clock runs meanwhile.
const sleepPollInterval = 10 * time.Millisecond

// sleep is what a Link knows of its host's suspends; Link.mu guards it.
type sleep struct {
	step     func() time.Duration // nil: the host never sleeps
	nextPoll time.Duration
}

// WatchSleep makes waiting bytes age while the host is suspended. step returns how long the host has slept
// since its last call.
func WatchSleep(l *Link, step func() time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sleep.step = step
}

// addTo adds any new sleep to the age of the bytes that wait in end.
func (s *sleep) addTo(end *session.End) {
	if s.step == nil {
		return
	}
	if slept := s.step(); slept > 0 {
		session.AddSleep(end, slept)
	}
}

// catchUp calls addTo if that is due, and returns now. Call it before adding or receiving bytes, or
// an earlier sleep would be added to the age of the new ones.
func (s *sleep) catchUp(now time.Duration, end *session.End) time.Duration {
	if now >= s.nextPoll {
		s.nextPoll = now + sleepPollInterval
		s.addTo(end)
	}
	return now
}
