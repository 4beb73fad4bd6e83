package dialogue

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue/habit"
	"github.com/serialspan/serialspan/bridge/session"
)

const (
	// responseSilence ends a single response of an unknown syntax. closingPoll is the interval between two checks.
	responseSilence = 60 * time.Millisecond
	closingPoll     = 10 * time.Millisecond
	// changeover is the number of round trips for a request, the end of its session and the start of the next one. A
	// wait beyond the device's usual time leaves room for them, so that the next program can catch up.
	changeover = 3
)

// WaitedForResponse reports whether a program that closed its port this long after its last write has waited for a
// response. "echo QUERY >PORT" has not, and leaves the response to the next program.
func WaitedForResponse(d time.Duration) bool { return d >= shortestWait }

// Closed records when the program has closed its port. Only the first call counts.
func (d *Dialogue) Closed(at time.Time) {
	d.mu.Lock()
	if d.closedAt.IsZero() {
		d.closedAt = at
		d.dropLateLocked()
		if r := d.last; r != nil {
			d.learnLocked(r)
			d.memory.asksOnce.Store(d.program.writes == 1 && r.syntax != habit.Unknown)
		}
	}
	d.mu.Unlock()
	d.Release()
}

// IsDelayed reports whether the link has delayed the latest write, or a response that has yet to arrive.
func (d *Dialogue) IsDelayed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := d.last
	if r == nil || r.link == nil || (r.isAcked() && r.isAnswered()) {
		return false
	}
	return r.delay(time.Now(), d.memory.habit.ResponseTimes()) > noticeableDelay
}

// AwaitLastResponse waits for the response to a delayed request, if the program has waited for it in vain and closed.
// The next program would read it otherwise. Call it after the owner has acknowledged all bytes, before the session ends.
func (d *Dialogue) AwaitLastResponse() {
	times := d.memory.habit.ResponseTimes()
	d.mu.Lock()
	r, isBatch := d.last, d.unanswered > 1
	isRequest := r != nil && r.data != nil && (times.IsKnown || !d.config.IsSocket) // a queued client's close has no time
	if !isRequest || r.link == nil || !r.isAcked() {
		d.mu.Unlock()
		return
	}
	l, waited, ackedAt := r.link, d.closedAt.Sub(r.at), r.ackedAt
	isDelayed := r.delay(time.Now(), times) > noticeableDelay
	isAnswered := r.isAnswered()
	d.mu.Unlock()
	if !isDelayed || !WaitedForResponse(waited) {
		return
	}

	// On a cable, a response that takes longer than the program has waited reaches the next program too.
	patience := waited - session.AckDelay
	silence := min(grace(l, times), patience)
	quiet, longest := silence, session.DefaultHold
	if !isAnswered { // the device may be slower than usual, as after power-up
		quiet = max(quiet, min(patience-changeover*roundTrip(l.Progress(), times), longestGrace))
	}
	if !isBatch {
		silence = min(silence, responseSilence)
		longest = max(grace(l, times), quiet) + responseLength
	}

	tick := time.Tick(closingPoll)
	seen := l.Progress()
	for heardAt := ackedAt; time.Since(heardAt) < quiet && time.Since(ackedAt) < longest && !seen.IsClosed; {
		<-tick
		before := seen.Received
		if seen = l.Progress(); seen.Received == before {
			continue
		}

		heardAt = time.Now()
		quiet = silence
	}
}
