// Package standstill detects that this process has not run for a while, for example because its virtual
// machine was paused for a backup. After such a pause, all deadlines expire together, and that does not
// mean that a peer has failed.
//
// A Watch wakes once a second, and checks how far the monotonic clock has advanced. Watch.Run uses its
// caller's goroutine.
//
// A Pulse detects pauses of a tenth of a second, while a response is due.
//
// A Watch misses a pause during which the monotonic clock stops too, such as a suspend of the host. No
// deadline expires in such a pause. Buffered commands still grow older, though, so SleepClock measures
// it.
package standstill

import (
	"context"
	"sync"
	"time"
)

const (
	tickInterval = time.Second
	// MinPause is the shortest pause that is always detected. It is no longer than the timeout for a silent
	// stream, so a pause that breaks a stream is detected.
	MinPause = 2 * tickInterval
	// MaxLead is by how much Pause.Began may be too early.
	MaxLead = tickInterval
)

// Pause is a period in which the process did not run. Began may be up to a second too early.
type Pause struct{ Began, Ended time.Time }

// Lasted returns the length of the pause.
func (p Pause) Lasted() time.Duration { return p.Ended.Sub(p.Began) }

// Watch remembers the last pause. The zero value is ready for use. It is safe for concurrent use.
type Watch struct {
	mu        sync.Mutex
	lastWake  time.Time // when Run last woke; zero if Run is not running
	last      Pause
	lastDelay Pause // see LastDelay
}

// Run calls report with the length of each pause. It returns when ctx is done, or isNeeded returns false.
func (w *Watch) Run(ctx context.Context, isNeeded func() bool, report func(time.Duration)) {
	w.run(ctx, isNeeded, func(p Pause) {
		if p.Lasted() > 0 {
			report(p.Lasted())
		}
	})
}

// RunTicking watches until ctx is done, and calls tick each time it has woken. Last and LastDelay are up to date by then.
func (w *Watch) RunTicking(ctx context.Context, tick func()) {
	w.run(ctx, func() bool { return true }, func(Pause) { tick() })
}

// run calls woke after each tick, with the pause that has just ended or the zero Pause.
func (w *Watch) run(ctx context.Context, isNeeded func() bool, woke func(Pause)) {
	hold, _ := ctx.Value(holdKey{}).(func())
	tick := time.NewTimer(untilNextTick())
	defer tick.Stop()
	w.note(time.Now())
	defer w.note(time.Time{})

	for isNeeded() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			// All timers expire together after a pause, so one of them may have ended ctx before our tick.
			last := w.note(time.Now())
			if last.Lasted() > 0 {
				woke(last)
			}
			return
		}

		if hold != nil {
			hold()
		}
		tick.Reset(untilNextTick())
		woke(w.note(time.Now()))
	}
}

// untilNextTick returns the time until the next full second. All watches wake at that moment, so many
// sessions cause no more wakeups than a single one.
func untilNextTick() time.Duration { return tickInterval - time.Duration(time.Now().Nanosecond()) }

// note sets lastWake to woke. It returns the pause that has just ended, or the zero Pause if there was
// none.
func (w *Watch) note(woke time.Time) (p Pause) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isLateLocked() {
		p = Pause{w.lastWake, time.Now()}
		w.last = p
	}
	w.lastDelay = w.delayLocked()
	w.lastWake = woke
	return p
}

func (w *Watch) isLateLocked() bool {
	return !w.lastWake.IsZero() && time.Since(w.lastWake) >= MinPause
}

// Last returns the most recent pause, or the zero Pause if there was none. This includes a pause that
// has just ended and that Run has not seen yet.
func (w *Watch) Last() Pause {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isLateLocked() {
		return Pause{w.lastWake, time.Now()}
	}
	return w.last
}

// minDelay is how late a Watch must wake to count as delayed.
const minDelay = 50 * time.Millisecond

// LastDelay is like Last, but also returns shorter pauses. Began is when the Watch should have woken, so it is never
// too early, and may be up to a second too late.
func (w *Watch) LastDelay() Pause {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.delayLocked()
}

func (w *Watch) delayLocked() Pause {
	due := w.lastWake.Add(tickInterval)
	if !w.lastWake.IsZero() && time.Since(due) >= minDelay {
		return Pause{due, time.Now()}
	}
	return w.lastDelay
}

// Left returns how much remains of the timeout d, counted from the end of the last pause. The result is
// negative if the timeout has expired.
func (w *Watch) Left(d time.Duration) time.Duration { return d - time.Since(w.Last().Ended) }

type holdKey struct{}

// WithHold returns a context that makes Run call hold each time it wakes. It is for tests in virtual
// time, which cannot stop the process. They simulate a pause by blocking in hold.
func WithHold(ctx context.Context, hold func()) context.Context {
	return context.WithValue(ctx, holdKey{}, hold)
}
