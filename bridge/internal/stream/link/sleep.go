package link

import (
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// sleepPollInterval is how often a busy link checks whether its host was suspended. The monotonic clock
// runs for longer than this while the kernel suspends and resumes, so a check is always due after a
// suspend.
const sleepPollInterval = 10 * time.Millisecond

// sleep tracks suspends of the host for a Link. Link.mu guards it.
type sleep struct {
	step     func() time.Duration // returns the time suspended since its last call; nil unless WatchSleep was called
	nextPoll time.Duration
	total    time.Duration // the sum of the results of step
}

// WatchSleep makes the time that the host is suspended count towards the age of buffered bytes. step
// must return how long the host has been suspended since step was last called.
func (l *Link) WatchSleep(step func() time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sleep.step = step
}

// addTo adds the time suspended since the last check to the age of the bytes that end has buffered.
func (s *sleep) addTo(end *session.End) {
	if s.step == nil {
		return
	}
	if slept := s.step(); slept > 0 {
		s.total += slept
		end.AddSleep(slept)
	}
}

// catchUp calls addTo at most once per sleepPollInterval, and returns now unchanged. Call it before
// writing or receiving bytes. Otherwise an earlier suspend would be added to the age of the new bytes.
func (s *sleep) catchUp(now time.Duration, end *session.End) time.Duration {
	if now >= s.nextPoll {
		s.nextPoll = now + sleepPollInterval
		s.addTo(end)
	}
	return now
}
