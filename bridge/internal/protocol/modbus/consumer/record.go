package consumer

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Overlap is a time that is shorter than any program's timeout. If a request follows an unanswered read within
// Overlap, the first program is still waiting, so a second program must have sent the request.
const Overlap = 40 * time.Millisecond

// End is how a program's request has ended.
type End uint8

// The values of End.
const (
	Answered   End = iota // the program received the response, or the request was a broadcast
	Unanswered            // the request may have been sent, but no response arrived in time
	Unsent                // the request was not sent, and never will be
	Cancelled             // the request was not sent, because its program replaced it or disconnected
	Late                  // the response arrived after the program had stopped waiting
)

// Counts holds the number of requests for each End.
type Counts struct{ Answered, Unanswered, Unsent, Cancelled, Late uint64 }

// Record counts the requests of one attachment over all its sessions, and records symptoms of problems. The zero
// value is ready for use. It is safe for concurrent use.
type Record struct {
	notes Notes

	mu     sync.Mutex
	counts Counts

	lateAt, impatientAt, wrongWayAt time.Time     // when NoteLate, NoteImpatient and NoteWrongWay were last called
	overlaps                        [2]time.Time  // times of the last two overlaps, oldest first
	lateAfter                       time.Duration // how long the last late response took; 0 if unknown
	impatientWait                   time.Duration // how long the last impatient program waited
	isRTU                           bool          // at wrongWayAt, a program sent RTU to a Modbus TCP port, not the reverse

	// failingSince and failedAt are the times of the first and the last of the consecutive failures. failingSince is
	// zero if requests are not failing.
	failingSince, failedAt time.Time
	isNoRequest            bool // the last failure was caused by bytes that are not a request
}

// Counts returns the number of requests that have ended in each way.
func (r *Record) Counts() Counts {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counts
}

// Count records how a request ended.
func (r *Record) Count(e End) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &r.counts
	*[]*uint64{&c.Answered, &c.Unanswered, &c.Unsent, &c.Cancelled, &c.Late}[e]++
	if e == Answered {
		r.failingSince = time.Time{}
	} else {
		r.failLocked(false)
	}
}

// Excuse forgets the failures so far. Call it if their cause is reported as a separate problem or note.
func (r *Record) Excuse() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failingSince = time.Time{}
}

func (r *Record) failLocked(isNoRequest bool) {
	r.failedAt = time.Now()
	r.isNoRequest = isNoRequest
	if r.failingSince.IsZero() {
		r.failingSince = r.failedAt
	}
}

// NoteNoRequest records that a program has sent bytes that are not a request.
func (r *Record) NoteNoRequest() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failLocked(true)
}

// NoteLate records a response that arrived too late. after is the time since its request, or 0 if that is unknown.
func (r *Record) NoteLate(after time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lateAt = time.Now()
	r.lateAfter = after
}

// NoteImpatient records that a program gave up before the response deadline, although its responses cannot be taken
// back.
func (r *Record) NoteImpatient(waited time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.impatientAt = time.Now()
	r.impatientWait = waited
}

// NoteOverlap records a sign that two programs are using one PTY, such as a request within Overlap of a read that is
// still in flight. A single sign is not reported, because a stall of the agent can cause it.
func (r *Record) NoteOverlap() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.overlaps = [2]time.Time{r.overlaps[1], time.Now()}
}

// NoteWrongWay records that a program has sent Modbus TCP where RTU is expected, or the reverse.
func (r *Record) NoteWrongWay(expected Way) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wrongWayAt = time.Now()
	r.isRTU = expected == Numbered
}

// LastSymptom returns when r last recorded a sign of a problem, or the zero time.
func (r *Record) LastSymptom() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.MaxFunc([]time.Time{r.lateAt, r.impatientAt, r.wrongWayAt, r.overlaps[1], r.failedAt}, time.Time.Compare)
}

// IsAboutDeadline reports whether a different answer_within may solve r's current problem, which has this code.
func (r *Record) IsAboutDeadline(code problem.Code) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if code == problem.ModbusNotServed {
		return !r.isNoRequest
	}
	return code == problem.ModbusAnswerLate || code == problem.ModbusImpatient
}

func isRecent(t time.Time) bool { return !t.IsZero() && time.Since(t) < modbus.FaultMemory }

// Problem returns the most specific current problem, or the zero value. The problem's object is left empty.
func (r *Record) Problem() problem.Problem {
	r.mu.Lock()
	defer r.mu.Unlock()

	failsLong := !r.failingSince.IsZero() && isRecent(r.failedAt) && r.failedAt.Sub(r.failingSince) >= modbus.FailingLimit
	switch {
	case isRecent(r.wrongWayAt) && r.isRTU:
		return problem.Problem{
			Code:  problem.ModbusMixedUp,
			Cause: "a client has sent Modbus RTU, but this port speaks Modbus TCP",
			Next:  "switch the client to Modbus TCP, or attach with --tcp instead of --modbus",
		}
	case isRecent(r.wrongWayAt):
		return problem.Problem{
			Code:  problem.ModbusMixedUp,
			Cause: "its program has sent Modbus TCP, but this attachment expects Modbus RTU",
			Next:  "switch the program to RTU, or attach with --modbus",
		}
	case isRecent(r.overlaps[1]) && r.overlaps[1].Sub(r.overlaps[0]) < modbus.FaultMemory:
		return problem.Problem{
			Code:  problem.ModbusTwoPrograms,
			Cause: "two Modbus programs seem to be using it, and can read each other's values",
			Next:  "give each program its own attachment",
		}
	case isRecent(r.impatientAt):
		return problem.Problem{
			Code: problem.ModbusImpatient,
			Cause: fmt.Sprintf("its program waits only %v for a Modbus response, and would mistake a late one for the response to its next request",
				r.impatientWait.Round(10*time.Millisecond)),
			Next: fmt.Sprintf("set answer_within to %v, or raise the program's timeout", (r.impatientWait - r.impatientWait/5).Round(10*time.Millisecond)),
		}
	case isRecent(r.lateAt) && r.lateAfter > 0:
		return problem.Problem{
			Code:  problem.ModbusAnswerLate,
			Cause: fmt.Sprintf("a Modbus response arrived after %v, too late for its program, and was dropped", r.lateAfter.Round(10*time.Millisecond)),
			Next:  "raise the program's timeout, and answer_within if it is set or the program speaks RTU without a PTY",
		}
	case isRecent(r.lateAt):
		return problem.Problem{
			Code:  problem.ModbusAnswerLate,
			Cause: "a Modbus response arrived after its deadline, and was dropped",
			Next:  "raise the program's timeout and answer_within",
		}
	case failsLong && r.isNoRequest:
		return problem.Problem{
			Code:  problem.ModbusNotServed,
			Cause: fmt.Sprintf("for more than %v its program has sent data but no valid Modbus RTU request", modbus.FailingLimit),
			Next:  "switch the program to RTU, or remove \"protocol: modbus\" from the device's rule",
		}
	case failsLong:
		return problem.Problem{
			Code:  problem.ModbusNotServed,
			Cause: fmt.Sprintf("all Modbus requests have timed out for more than %v", modbus.FailingLimit),
			Next: "check status on the device's host, and if the bus is too busy or too far away, " +
				"poll less often or raise the program's timeout and answer_within",
		}
	}
	return problem.Problem{}
}
