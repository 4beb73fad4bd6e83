package modbus

import "time"

const (
	// FaultMemory is for how long after its last evidence a fault is reported.
	FaultMemory = time.Minute
	// FailingLimit is how long requests may fail until that is a fault, whatever the cause.
	FailingLimit = 20 * time.Second
	// unansweredLimit is how many requests a bus that has never answered gets until that is a fault.
	unansweredLimit = 10
)

// FaultKind says what is wrong with a bus.
type FaultKind uint8

// The kinds of Fault. The first three are of the whole bus, the others of one unit.
const (
	NeverAnswered FaultKind = iota // no unit has answered so far
	Echoes                         // the adapter echoes, and Config.Echo is not set
	Waits                          // a server gets no request yet; see Bus.Suspect
	AnswersLate                    // after the timeout
	AnswersAtZero                  // the unit answers broadcasts
	Misfit                         // a request has failed although something like its answer came
	Silent                         // the unit has never answered
	Garbled                        // its answers are damaged
	Starved                        // its requests are not sent
	Asleep                         // it has answered before, and is down now; nothing is wrong with that
	Ignores                        // it does not respond to one read, which is skipped
)

// Fault is something that keeps requests from being answered.
type Fault struct {
	Kind  FaultKind
	Unit  byte
	Count int           // for NeverAnswered: requests that were sent
	Took  time.Duration // for AnswersLate: the last such answer
	Left  time.Duration // for Waits
	Noise bool          // for NeverAnswered: bytes came that were no answer

	Request []byte // for Misfit and Ignores
	Answer  Heard  // for Misfit
}

// observation is the last evidence for something. The zero value says that there was none.
type observation struct{ until time.Duration }

func (s *observation) note(now time.Duration)         { s.until = now + FaultMemory }
func (s observation) isRecent(now time.Duration) bool { return now < s.until }

// unitEvidence is the evidence about one unit.
type unitEvidence struct {
	late, atZero     observation
	lateResponseTime time.Duration
	misfit           observation
	lastMisfit       *Fault
	skipped          observation
	lastSkipped      []byte

	isFailing     bool          // no request was answered since failingSince
	failingSince  time.Duration // the end of the first of them
	failed        observation   // the last of them
	hasFailedLong bool          // that was FailingLimit after the first
	cause         FaultKind     // Silent, Garbled or Starved
}

// evidence collects what speaks for faults. It decides nothing about requests.
type evidence struct {
	hasResponded bool
	unanswered   int // requests that were sent, until hasAnswered
	failed       observation
	echo, noise  observation
	anyMisfit    observation
	units        [256]unitEvidence
}

// isTooLate reports whether a HeardLate has come after the timeout. Otherwise the bus gave up early.
func isTooLate(c Config, h Heard) bool {
	return h.Took > c.AnswerTimeout()+c.WireTime(minFrame+len(h.Frame))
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

// noteMisfit notes a frame that has not counted for a request, which has then failed.
func (e *evidence) noteMisfit(now time.Duration, request []byte, h Heard) {
	u := &e.units[request[0]]
	u.lastMisfit = &Fault{Kind: Misfit, Unit: request[0], Request: request, Answer: h}
	u.misfit.note(now)
	e.anyMisfit.note(now)
}

// noteSkipped notes a read that was not sent because the server ignores it.
func (e *evidence) noteSkipped(now time.Duration, request []byte) {
	u := &e.units[request[0]]
	u.lastSkipped = request
	u.skipped.note(now)
}

// noteResult notes the end of a request to one unit.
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

// faults returns one fault for each cause: a bus that has never answered hides its silent units.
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
