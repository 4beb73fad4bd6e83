package consumer

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/modbus"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Overlap is a time that is shorter than any program's timeout. If a request follows an unanswered read within
// Overlap, the first program is still waiting, so a second program must have sent the request.
const Overlap = 80 * time.Millisecond

// End is how a program's request has ended.
type End uint8

// The ends of a request.
const (
	Answered   End = iota // the program has got the answer, or the request was a broadcast
	Unanswered            // it may have been sent, and no answer came in time
	Unsent                // it was not sent, and never will be
	Cancelled             // the same, because its program has replaced it or has left
	Late                  // its answer came when the program waited no more
)

// Counts has the number of requests by their End.
type Counts struct{ Answered, Unanswered, Unsent, Cancelled, Late uint64 }

// Record has the counts and the evidence of one attachment, over all its sessions. The zero value is
// ready. It is safe for concurrent use.
type Record struct {
	notes Notes

	mu     sync.Mutex
	counts Counts

	lateAt, impatientAt, wrongWayAt time.Time     // the last evidence of each
	overlaps                        [2]time.Time  // the last two
	lateAfter                       time.Duration // of the last late answer; 0: not known
	impatientWait                   time.Duration // of the last impatient program
	isRTU                           bool          // of mixed: a program has sent RTU to a port for Modbus TCP

	failingSince, failedAt time.Time // the first and the last failure in a row; zero: there is none
	isNoRequest            bool      // the last one were bytes that are no request
}

// Counts returns how the requests have ended so far.
func (r *Record) Counts() Counts {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counts
}

// Count counts the end of a request.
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

// Excuse says that the requests so far have failed for a cause that has a problem or a note of its own.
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

// NoteNoRequest notes that a program has sent bytes that are no request.
func (r *Record) NoteNoRequest() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failLocked(true)
}

// NoteLate notes an answer that came this long after its request, and too late; 0: not known.
func (r *Record) NoteLate(after time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lateAt = time.Now()
	r.lateAfter = after
}

// NoteImpatient notes that a program whose answers cannot be taken back has waited less than its deadline.
func (r *Record) NoteImpatient(waited time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.impatientAt = time.Now()
	r.impatientWait = waited
}

// NoteOverlap notes a sign of two programs on one PTY, such as a request within Overlap after a read that
// has not ended. One sign alone may come from a stall of the agent.
func (r *Record) NoteOverlap() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.overlaps = [2]time.Time{r.overlaps[1], time.Now()}
}

// NoteWrongWay notes that a program has sent Modbus TCP where the way is RTU, or the reverse.
func (r *Record) NoteWrongWay(expected Way) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wrongWayAt = time.Now()
	r.isRTU = expected == Numbered
}

func isRecent(t time.Time) bool { return !t.IsZero() && time.Since(t) < modbus.FaultMemory }

// Problem returns the problem that explains most, without an object. It is zero if there is none.
func (r *Record) Problem() problem.Problem {
	r.mu.Lock()
	defer r.mu.Unlock()
	failsLong := !r.failingSince.IsZero() && isRecent(r.failedAt) && r.failedAt.Sub(r.failingSince) >= modbus.FailingLimit
	switch {
	case isRecent(r.wrongWayAt) && r.isRTU:
		return problem.New(problem.ModbusMixedUp, "", "a client has sent Modbus RTU, but this port speaks Modbus TCP; switch the client to Modbus TCP, or attach with --tcp instead of --modbus")
	case isRecent(r.wrongWayAt):
		return problem.New(problem.ModbusMixedUp, "", "its program has sent Modbus TCP, but this attachment expects Modbus RTU; switch the program to RTU, or attach with --modbus")
	case isRecent(r.overlaps[1]) && r.overlaps[1].Sub(r.overlaps[0]) < modbus.FaultMemory:
		return problem.New(problem.ModbusTwoPrograms, "", "two Modbus programs seem to be using it, and can read each other's values; give each program its own attachment")
	case isRecent(r.impatientAt):
		return problem.Newf(problem.ModbusImpatient, "", "its program waits only %v for a Modbus response, and would mistake a late one for the response to its next request; set answer_within to %v, or raise the program's timeout",
			r.impatientWait.Round(10*time.Millisecond), (r.impatientWait - r.impatientWait/5).Round(10*time.Millisecond))
	case isRecent(r.lateAt) && r.lateAfter > 0:
		return problem.Newf(problem.ModbusAnswerLate, "", "a Modbus response arrived after %v, too late for its program, and was dropped; raise the program's timeout, and answer_within if it is set or the program speaks RTU without a PTY", r.lateAfter.Round(10*time.Millisecond))
	case isRecent(r.lateAt):
		return problem.New(problem.ModbusAnswerLate, "", "a Modbus response arrived after its deadline, and was dropped; raise the program's timeout and answer_within")
	case failsLong && r.isNoRequest:
		return problem.Newf(problem.ModbusNotServed, "", "for more than %v its program has sent data but no valid Modbus RTU request; switch the program to RTU, or remove \"protocol: modbus\" from the device's rule", modbus.FailingLimit)
	case failsLong:
		return problem.Newf(problem.ModbusNotServed, "", "all Modbus requests have timed out for more than %v; check status on the device's host, and if the bus is too busy or too far away, poll less often or raise the program's timeout and answer_within", modbus.FailingLimit)
	}
	return problem.Problem{}
}
