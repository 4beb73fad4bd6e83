package standstill

import (
	"sync"
	"time"
)

// Pulse detects much shorter pauses than a Watch. That costs many wakeups, so it runs only for a while after each call
// of Start. The zero value is ready for use. It is safe for concurrent use.
type Pulse struct {
	mu       sync.Mutex
	timer    *time.Timer
	interval time.Duration
	until    time.Time
	tickAt   time.Time // when the timer last fired
	awakeAt  time.Time // when it last fired on time; zero while the Pulse is stopped
}

// Start detects each pause of more than two intervals, for the time d from now.
func (p *Pulse) Start(interval, d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	p.interval = interval
	p.until = now.Add(d)
	if !p.awakeAt.IsZero() {
		return
	}

	p.tickAt = now
	p.awakeAt = now
	if p.timer == nil {
		p.timer = time.AfterFunc(interval, p.tick)
	} else {
		p.timer.Reset(interval)
	}
}

// Stop ends the detection.
func (p *Pulse) Stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.awakeAt.IsZero() {
		p.awakeAt = time.Time{}
		p.timer.Stop()
	}
}

func (p *Pulse) tick() {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	isOnTime := now.Sub(p.tickAt) <= 2*p.interval
	p.tickAt = now
	if p.awakeAt.IsZero() || (isOnTime && now.After(p.until)) {
		p.awakeAt = time.Time{}
		return
	}

	if isOnTime {
		p.awakeAt = now
	}
	p.timer.Reset(p.interval)
}

// Missed returns the length of a pause that has ended within the last interval, and otherwise 0. Input that is read now
// may have waited that long. The result includes the time from the last tick to the pause, which is at most an interval.
func (p *Pulse) Missed() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	end := p.tickAt
	if now := time.Now(); now.Sub(p.tickAt) > 2*p.interval { // the late tick has yet to run
		end = now
	}
	if missed := end.Sub(p.awakeAt); !p.awakeAt.IsZero() && missed > 2*p.interval {
		return missed
	}
	return 0
}
