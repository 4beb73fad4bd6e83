package dialogue

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue/habit"
)

const (
	// modbusOverlap is the shortest timeout of a Modbus program, that of minimalmodbus, less a margin.
	modbusOverlap = 40 * time.Millisecond
	// maxRest limits program.rest.
	maxRest = 10 * time.Minute
	// A device counts as talkative until it has given this many responses without sending anything else.
	quietExchanges = 16
)

// program is what a Dialogue has learnt about the program that has the port open.
type program struct {
	writes int
	// rest is its longest pause between a response and its next write. pause is the latest.
	rest, pause  time.Duration
	knowsRest    bool
	isPauseExact bool          // pause is known, and no pause of the agent has distorted it
	slowest      time.Duration // the longest time for which it has waited for a response that was not late
	// intervals are the times between its latest writes, apart from those after which it gave up. The newest is first.
	intervals [3]time.Duration
	after     map[string]time.Duration // the latest interval after each SCPI request
	answered  int                      // the number of consecutive commands that the device has answered
	// givesUp says that it has moved on without a response. timeout is then the lowest estimate of its timeout.
	givesUp bool
	timeout time.Duration
	// isTimeoutRough says that a pause of the agent may have made timeout too short, so the next estimate replaces it.
	isTimeoutRough bool
	// hasShownTimeout says that an estimate was made from exact times, so the program can be expected to wait that long.
	hasShownTimeout bool

	hasFlushed bool // it has flushed its input since its latest write
	flushes    int  // the number of consecutive writes that followed a flush

	inspections int  // how many of its responses were checked for isPrompt
	isPrompt    bool // it has read a response at once, instead of sleeping first
	talkative   int  // counts down from quietExchanges after the device has sent something unasked
}

// flushesInput reports whether the program discards old input by itself, so that no late response can harm it.
func (p *program) flushesInput() bool { return p.flushes >= 2 }

// sleepsFirst reports whether the program is known to sleep between a request and reading its response.
func (p *program) sleepsFirst() bool { return p.inspections > 0 && !p.isPrompt }

func (p *program) noteWrite() {
	p.writes++
	p.flushes++
	if !p.hasFlushed {
		p.flushes = 0
	}
	p.hasFlushed = false
	p.talkative = max(0, p.talkative-1)
}

// noteResponse records an exchange that the link has not delayed, and the pause until the program's next write.
func (p *program) noteResponse(r, next *exchange) {
	if r.syntax != habit.Unknown {
		p.slowest = max(p.slowest, r.lastByteAt.Sub(r.at))
	}
	p.pause = max(0, next.at.Sub(r.lastByteAt))
	p.rest = min(max(p.rest, p.pause), maxRest)
	p.knowsRest = true
	p.isPauseExact = !wasReadLate(next)
}

// noteEnd records whether r was answered before the program's next write.
func (p *program) noteEnd(r *exchange) {
	switch {
	case r.class != habit.Command:
	case r.isAnswered():
		p.answered++
	default:
		p.answered = 0
	}
}

// getsAnswers reports whether the device answers every command, as a printer does with "ok".
func (p *program) getsAnswers() bool { return p.answered >= 3 }

// noteInterval records the time from r to the next write, if the program has not given r up.
func (p *program) noteInterval(r *exchange, gap time.Duration) {
	copy(p.intervals[1:], p.intervals[:])
	p.intervals[0] = gap
	if r.syntax != habit.SCPI {
		return
	}

	if p.after == nil || len(p.after) >= habit.MaxCommands {
		p.after = map[string]time.Duration{}
	}
	p.after[string(r.data)] = gap
}

// keepsItsPace reports whether the program writes on a timer, which an outage does not slow down. It has written again
// gap after r.
func (p *program) keepsItsPace(r *exchange, gap time.Duration) bool {
	differs := func(interval time.Duration) bool { return interval > 0 && (gap-interval).Abs() >= shortestWait }
	if usual, isKnown := p.after[string(r.data)]; isKnown && !differs(usual) {
		return true
	}
	return p.intervals[0] > 0 && !slices.ContainsFunc(p.intervals[:], differs)
}

// noteGivingUp records that the program has written next, although r was unanswered. The gap includes its usual pause,
// unless that would leave no time to wait: a program with a fixed rate shortens its pause instead.
func (p *program) noteGivingUp(r, next *exchange) {
	estimate := next.at.Sub(r.at)
	if estimate-p.pause >= shortestWait {
		estimate -= p.pause
	}

	isRough := wasReadLate(r)
	if !p.givesUp || p.isTimeoutRough || (!isRough && estimate < p.timeout) {
		p.timeout = estimate
		p.isTimeoutRough = isRough
	}
	if p.isPauseExact && !isRough && !wasReadLate(next) {
		p.hasShownTimeout = true
	}
	p.givesUp = true
}

// wasReadLate reports whether the time of a write is uncertain, because the agent has not read it at once.
func wasReadLate(r *exchange) bool {
	atMost, atLeast := r.stamp.AgeRange()
	return atMost-atLeast > graceMargin
}

// hasWaited reports whether the program has waited for the response to r, given that it wrote again after gap.
// A Modbus master always waits. A program may send SCPI queries in a row or on a timer, and read the responses later.
func (p *program) hasWaited(r *exchange, gap time.Duration, times habit.Times) bool {
	switch {
	case r.syntax == habit.Modbus:
		return gap >= modbusOverlap
	case times.IsKnown:
		return gap >= times.Usual+shortestWait && !p.keepsItsPace(r, gap)
	}
	return gap >= 2*shortestWait && (r.link == nil || r.delay(r.at.Add(gap), times) > noticeableDelay)
}
