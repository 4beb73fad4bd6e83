package modbus

import "time"

const (
	// FaultMemory is how long a fault is reported after it was last observed.
	FaultMemory = time.Minute
	// FailingLimit is how long requests may keep failing, for any reason, before a fault is reported.
	FailingLimit = 20 * time.Second
	// unansweredLimit is the number of failed requests after which a bus that has never responded is reported.
	unansweredLimit = 10
)

// FaultKind says what is wrong with a bus.
type FaultKind uint8

// The kinds of Fault. The first three apply to the whole bus, and the others to a single unit.
const (
	NeverAnswered FaultKind = iota // no unit has responded yet
	Echoes                         // the adapter echoes, and Config.Echo is not set
	Waits                          // the server is in its waiting period; see Bus.ExpectLateResponses
	AnswersLate                    // the unit responds after the timeout
	AnswersAtZero                  // the unit responds to broadcasts
	Misfit                         // a request failed because its apparent response was rejected
	Silent                         // the unit has never responded
	Garbled                        // the unit's responses are corrupted
	Starved                        // the unit's requests end without being sent
	Asleep                         // the unit used to respond and is now down, which is not an error
	Ignores                        // the unit ignores a particular read, so the bus skips that read
)

// Fault describes a reason why requests get no response.
type Fault struct {
	Kind  FaultKind
	Unit  byte
	Count int           // for NeverAnswered: the number of requests that were sent
	Took  time.Duration // for AnswersLate: how long the last late response took
	Left  time.Duration // for Waits: the time left in the waiting period
	Noise bool          // for NeverAnswered: bytes were received, but no valid response

	Request  []byte // for Misfit and Ignores: the affected request
	Response Heard  // for Misfit: the rejected response
}

// observation remembers for FaultMemory that a symptom was seen. The zero value means that it was never seen.
type observation struct{ until time.Duration }

func (s *observation) note(now time.Duration)         { s.until = now + FaultMemory }
func (s observation) isRecent(now time.Duration) bool { return now < s.until }

// unitEvidence records the symptoms of one unit.
type unitEvidence struct {
	late, atZero     observation
	lateResponseTime time.Duration
	misfit           observation
	lastMisfit       *Fault
	skipped          observation
	lastSkipped      []byte

	isFailing     bool          // all requests have failed since failingSince
	failingSince  time.Duration // when the first of those requests failed
	failed        observation   // the most recent failure
	hasFailedLong bool          // the most recent failure was at least FailingLimit after the first
	cause         FaultKind     // Silent, Garbled or Starved
}

// evidence records the symptoms from which faults are reported. It has no effect on how requests are handled.
type evidence struct {
	hasResponded bool
	unanswered   int // sent requests that have failed; only used while hasResponded is false
	failed       observation
	echo, noise  observation
	anyMisfit    observation
	units        [256]unitEvidence
}

// isTooLate reports whether a HeardLate arrived after the timeout. If it did not, the bus had stopped waiting early.
func isTooLate(c Config, h Heard) bool {
	return h.Took > c.ResponseTimeout()+c.WireTime(minFrame+len(h.Frame))
}

func (e *evidence) noteHeard(now time.Duration, c Config, h Heard) {
	switch {
	case h.Kind == HeardEcho && !c.Echo:
		e.echo.note(now)
	case h.Kind == HeardNoise && len(h.Frame) > maxStray:
		e.noise.note(now)
	case h.Kind == HeardAtZero:
		e.units[h.Frame[0]].atZero.note(now)
	case h.Kind == HeardLate && isTooLate(c, h):
		u := &e.units[h.Frame[0]]
		u.late.note(now)
		e.hasResponded = true
		u.lateResponseTime = h.Took
	case h.Kind == HeardLate:
		e.hasResponded = true
		e.units[h.Frame[0]].isFailing = false
	}
}

// noteMisfit records a frame that was rejected as the response to a request, after that request has failed.
func (e *evidence) noteMisfit(now time.Duration, request []byte, h Heard) {
	u := &e.units[request[0]]
	u.lastMisfit = &Fault{Kind: Misfit, Unit: request[0], Request: request, Response: h}
	u.misfit.note(now)
	e.anyMisfit.note(now)
}

// noteSkipped notes a read that was not sent because the server ignores it.
func (e *evidence) noteSkipped(now time.Duration, request []byte) {
	u := &e.units[request[0]]
	u.lastSkipped = request
	u.skipped.note(now)
}

// noteResult records the outcome of a request that is not a broadcast.
func (e *evidence) noteResult(now time.Duration, address byte, outcome Outcome, isDown bool) {
	u := &e.units[address]
	switch outcome {
	case Answered:
		e.hasResponded = true
		u.isFailing = false
		return
	case TimedOut, Damaged:
		e.unanswered++
		e.failed.note(now)
		u.cause = Silent
		if outcome == Damaged {
			u.cause = Garbled
		}
	default:
		keepsCause := u.isFailing && (isDown || u.cause == Garbled)
		if !keepsCause {
			u.cause = Starved
		}
	}

	isCancelAfterPause := outcome == Cancelled && !u.failed.isRecent(now)
	if !u.isFailing || isCancelAfterPause {
		u.isFailing = true
		u.failingSince = now
	}
	u.failed.note(now)
	u.hasFailedLong = now >= u.failingSince+FailingLimit
}

// faults returns one fault for each cause. If the whole bus has never responded, its silent units are not listed
// separately.
func (e *evidence) faults(now time.Duration, units *units) (all []Fault) {
	if e.echo.isRecent(now) {
		all = append(all, Fault{Kind: Echoes})
	}

	isBusSilent := !e.hasResponded && e.unanswered >= unansweredLimit
	if isBusSilent && e.failed.isRecent(now) && !e.anyMisfit.isRecent(now) {
		return append(all, Fault{Kind: NeverAnswered, Count: e.unanswered, Noise: e.noise.isRecent(now)})
	}

	for i := range e.units {
		switch u, address := &e.units[i], byte(i); {
		case u.atZero.isRecent(now):
			all = append(all, Fault{Kind: AnswersAtZero, Unit: address})
		case u.late.isRecent(now):
			all = append(all, Fault{Kind: AnswersLate, Unit: address, Took: u.lateResponseTime})
		case u.misfit.isRecent(now):
			all = append(all, *u.lastMisfit)
		case u.skipped.isRecent(now) && !units.all[i].isDown():
			all = append(all, Fault{Kind: Ignores, Unit: address, Request: u.lastSkipped})
		case !u.isFailing || !u.failed.isRecent(now):
		case u.cause == Silent && units.all[i].hasResponded:
			if units.all[i].isAsleep() {
				all = append(all, Fault{Kind: Asleep, Unit: address})
			}
		case u.hasFailedLong:
			all = append(all, Fault{Kind: u.cause, Unit: address})
		}
	}
	return all
}
