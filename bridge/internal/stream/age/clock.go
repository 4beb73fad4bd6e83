package age

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/standstill"
)

// maxOutages is how many outages a Clock tells apart. It merges older ones, which can only increase an outage age.
const maxOutages = 64

// Clock records the outages of one way to a device, such as an attachment. It outlives the uses of that
// attachment, because a program's bytes may wait behind the use of an earlier program. It is safe for
// concurrent use.
type Clock struct {
	pauses standstill.Watch

	mu        sync.Mutex
	sleepStep func() time.Duration
	outages   []outage  // the past outages, oldest first; they do not overlap
	suspends  []suspend // oldest first
	downSince time.Time // the start of the present outage, or zero
	lastPause standstill.Pause
	lastDelay standstill.Pause
	memory    sessionMemory
	reading   map[*Source]struct{} // the sources between BeginRead and EndRead
}

// outage is a period in which the outage age of waiting bytes grows.
type outage struct{ began, ended time.Time }

// suspend is a suspend of the host, which takes no time on the monotonic clock.
type suspend struct {
	noticed time.Time
	lasted  time.Duration
}

// NewClock returns a Clock without outages. slept returns how long the host has been suspended so far. If it is
// nil, the Clock measures that itself.
func NewClock(slept func() time.Duration) *Clock {
	if slept == nil {
		slept = standstill.SleepClock()
	}
	return &Clock{sleepStep: standstill.SleepSteps(slept), reading: map[*Source]struct{}{}}
}

// Start detects pauses of this process, until ctx is done or stop is called. The caller must call stop.
func (c *Clock) Start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		// An idle Source must check its buffer right after even a short pause. Otherwise the next bytes would count as
		// written during that pause, however much later they come.
		c.pauses.RunTicking(ctx, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.advanceLocked()
		})
	})

	return func() {
		cancel()
		watching.Wait()
	}
}

// Now returns the stamp of bytes that a program writes at this moment.
func (c *Clock) Now() Stamp {
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.stampAt(c.advanceLocked())
}

// Inherit returns the stamp of bytes from before a restart, which already have an outage age.
func (c *Clock) Inherit(outageAge time.Duration) Stamp {
	s := c.Now()
	s.priorOutageAge = min(max(outageAge, 0), Unknown)
	s.readAt = s.readAt.Add(-s.priorOutageAge)
	s.date = s.readAt
	return s
}

// BeginOutage records that the device has been unreachable or unavailable for the duration ago. An outage is
// usually detected seconds after its start. If one is in progress, the earlier start counts.
func (c *Clock) BeginOutage(ago time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	began := c.advanceLocked().Add(-ago)
	if c.downSince.IsZero() || began.Before(c.downSince) {
		c.downSince = began
	}
}

// EndOutage ends the present outage, if there is one.
func (c *Clock) EndOutage() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.advanceLocked()
	c.downSince = time.Time{}
}

// outageTimeSince returns how much of the time since t was part of an outage.
func (c *Clock) outageTimeSince(t time.Time) (total time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.advanceLocked()
	for _, o := range slices.Backward(c.outages) {
		if !o.ended.After(t) {
			break
		}
		total += o.ended.Sub(later(o.began, t))
	}
	return total + c.sleptSinceLocked(t)
}

// advanceLocked records all outages up to the present, and returns the time.
func (c *Clock) advanceLocked() time.Time {
	if pause := c.pauses.Last(); pause.Ended.After(c.lastPause.Ended) {
		c.lastPause = pause
		c.addLocked(outage{began: pause.Began, ended: pause.Ended})
	}
	if delay := c.pauses.LastDelay(); isNewDelay(delay, c.lastDelay) {
		c.lastDelay = delay
		for s := range c.reading {
			s.notePauseLocked()
		}
	}

	now := time.Now()
	if slept := c.sleepStep(); slept > 0 {
		c.addSuspendLocked(suspend{noticed: now, lasted: slept})
	}
	if !c.downSince.IsZero() {
		c.addLocked(outage{began: c.downSince, ended: now})
	}
	return now
}

// delayStep is by how much a delay must grow to count again.
const delayStep = 50 * time.Millisecond

// isNewDelay reports whether the sources must check their buffers again. A delay keeps growing until the watch has run,
// so each check would otherwise start the next ones. A large step still counts, because the process may have stopped again.
func isNewDelay(delay, last standstill.Pause) bool {
	return !delay.Began.Equal(last.Began) || delay.Ended.Sub(last.Ended) >= delayStep
}

// addLocked appends an outage that has just ended, and merges it with those that it overlaps.
func (c *Clock) addLocked(o outage) {
	for len(c.outages) > 0 {
		last := c.outages[len(c.outages)-1]
		if last.ended.Before(o.began) {
			break
		}
		if last.began.Before(o.began) {
			o.began = last.began
		}
		o.ended = later(o.ended, last.ended)
		c.outages = c.outages[:len(c.outages)-1]
	}
	c.outages = append(c.outages, o)

	if len(c.outages) > maxOutages {
		c.outages[1].began = c.outages[0].began
		c.outages = slices.Delete(c.outages, 0, 1)
	}
}

func (c *Clock) addSuspendLocked(s suspend) {
	c.suspends = append(c.suspends, s)
	if len(c.suspends) > maxOutages {
		c.suspends[1].lasted += c.suspends[0].lasted
		c.suspends = slices.Delete(c.suspends, 0, 1)
	}
}

// sinceLocked returns the time since t, including suspends.
func (c *Clock) sinceLocked(t time.Time) time.Duration {
	return c.advanceLocked().Sub(t) + c.sleptSinceLocked(t)
}

// sleptSinceLocked returns how long the host has been suspended since t.
func (c *Clock) sleptSinceLocked(t time.Time) (total time.Duration) {
	for _, s := range slices.Backward(c.suspends) {
		if !s.noticed.After(t) {
			break
		}
		total += s.lasted
	}
	return total
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
