// Package standstill notices that this process has not run for a while, as when its virtual machine was
// paused for a backup. Every deadline has then passed at once, and none of them says anything about a peer.
//
// A Watch wakes once a second, and compares the monotonic clock. It misses a pause in which that clock stands
// still too, but no deadline passes in such a pause. Watch.Run uses its caller's goroutine.
//
// A suspend is such a pause. Waiting commands still grow older in it, so SleepClock measures it.
package standstill

import (
	"context"
	"sync"
	"time"
)

const (
	tickInterval = time.Second
	// Least is the shortest pause that is always noticed. It is no longer than the silence that ends a stream.
	Least = 2 * tickInterval
)

// Pause is a time in which the process did not run. Began may be a second too early.
type Pause struct{ Began, Ended time.Time }

// Lasted returns the length of the pause.
func (p Pause) Lasted() time.Duration { return p.Ended.Sub(p.Began) }

// Watch remembers the last pause. The zero value is ready for use. It is safe for concurrent use.
type Watch struct {
	mu       sync.Mutex
	lastWake time.Time // when Run last woke; zero: it does not run
	last     Pause
}

// Run calls report with the length of each pause. It returns when ctx is done, or isNeeded returns false.
func (w *Watch) Run(ctx context.Context, isNeeded func() bool, report func(time.Duration)) {
	hold, _ := ctx.Value(holdKey{}).(func())
	tick := time.NewTimer(untilNextTick())
	defer tick.Stop()
	w.note(time.Now())
	defer w.note(time.Time{})
	for isNeeded() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if hold != nil {
			hold()
		}
		tick.Reset(untilNextTick())
		if p := w.note(time.Now()); p.Lasted() > 0 {
			report(p.Lasted())
		}
	}
}

// untilNextTick returns the time until the next full second. All watches wake then, so that many sessions wake the
// process no more often than one.
func untilNextTick() time.Duration { return tickInterval - time.Duration(time.Now().Nanosecond()) }

// note sets woke, and returns the pause that ends now; zero: there is none.
func (w *Watch) note(woke time.Time) (p Pause) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isLateLocked() {
		p = Pause{w.lastWake, time.Now()}
		w.last = p
	}
	w.lastWake = woke
	return p
}

func (w *Watch) isLateLocked() bool { return !w.lastWake.IsZero() && time.Since(w.lastWake) >= Least }

// Last returns the last pause, also if its caller has woken before Run; zero: there was none.
func (w *Watch) Last() Pause {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isLateLocked() {
		return Pause{w.lastWake, time.Now()}
	}
	return w.last
}

// Left returns how much is left of a time that began anew at the end of the last pause. It may be negative.
func (w *Watch) Left(d time.Duration) time.Duration { return d - time.Since(w.Last().Ended) }

type holdKey struct{}

// WithHold returns a context with which Run calls hold each time that it wakes. A test in virtual time cannot
// stop a process, so it plays a pause by blocking there.
func WithHold(ctx context.Context, hold func()) context.Context {
	return context.WithValue(ctx, holdKey{}, hold)
}
