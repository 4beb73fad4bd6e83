package dialogue

import (
	"fmt"
	"hash/crc32"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

var errJobInterrupted = fmt.Errorf("%w: another program has used the device in the middle of its job", ErrLoss)

const (
	// minJobCommands is the number of new commands from which a series counts as a job.
	minJobCommands = 3
	// maxKnownCommands limits job.known.
	maxKnownCommands = 256
)

// job is a series of commands that a program sends without a rest. It must not continue after another program has had
// the device. A service that repeats its commands, or rests between them, keeps its port. So does a till between two
// receipts.
type job struct {
	first, latest *exchange
	newCommands   int // less those that are not new
	isInterrupted bool
	known         map[uint32]bool // checksums of the program's earlier commands, also from before this job
}

// add records a command, and reports whether it would continue an interrupted job.
func (j *job) add(r *exchange) (isBroken bool) {
	if j.latest == nil || r.at.Sub(j.activeAt()) >= jobRest {
		*j = job{first: r, known: j.known}
	}
	if j.known == nil || len(j.known) >= maxKnownCommands {
		j.known = map[uint32]bool{}
	}

	j.latest = r
	if sum := crc32.ChecksumIEEE(r.data); r.data == nil || !j.known[sum] {
		r.isNew = true
		j.known[sum] = true
		j.newCommands++
	} else {
		j.newCommands = max(0, min(j.newCommands, maxKnownCommands)-1) // a poller that never rests stops being a job
	}
	return j.isInterrupted
}

// activeAt returns the time of the latest command, or of its response.
func (j *job) activeAt() time.Time {
	if j.latest.lastByteAt.After(j.latest.at) {
		return j.latest.lastByteAt
	}
	return j.latest.at
}

// Taken must be called when another program has got the device. silence is the time since the owner's last frame.
func (d *Dialogue) Taken(silence time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()

	j := &d.ledger.job
	if j.newCommands < minJobCommands || !j.first.isAcked() {
		return
	}
	j.isInterrupted = true

	// A program that waits for each "ok" may have lost one, and would continue only after its timeout. The device sends
	// progress reports during a long command, so only a prompt response counts as that "ok".
	isDone := j.latest.isAnswered() && j.activeAt().Sub(j.latest.at) < jobRest
	mayAwaitAnswer := j.latest.expectsAnswer && !isDone && time.Since(j.activeAt())-silence < session.TurnPause
	if mayAwaitAnswer || d.ledger.hasCommand(0) {
		d.loseLocked(errJobInterrupted)
	}
}
