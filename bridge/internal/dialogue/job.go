package dialogue

import (
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

var errJobInterrupted = fmt.Errorf("%w: another program has used the device in the middle of its job", ErrLoss)

// minJobCommands is the number of commands from which a series counts as a job.
const minJobCommands = 3

// job is a series of commands without a pause of session.JobPause. It must not continue after another program has had
// the device. A program whose job had ended by then keeps its port, like a till between two receipts.
type job struct {
	first, latest *exchange
	commands      int
	isInterrupted bool
}

// add records a command, and reports whether it would continue an interrupted job.
func (j *job) add(r *exchange) (isBroken bool) {
	if j.latest == nil || r.at.Sub(j.latest.at) >= session.JobPause {
		*j = job{first: r}
	}
	j.commands++
	j.latest = r
	return j.isInterrupted
}

// Taken must be called when another program has got the device. silence is the time since the owner's last frame.
func (d *Dialogue) Taken(silence time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()

	j := &d.ledger.job
	if j.commands < minJobCommands || !j.first.isAcked() {
		return
	}
	j.isInterrupted = true

	// A program that waits for each "ok" may have lost one, and would continue only after its timeout.
	mayAwaitAnswer := j.latest.expectsAnswer && time.Since(j.latest.at)-silence < session.JobPause
	if mayAwaitAnswer || d.ledger.hasCommand(0) {
		d.hangUpLocked(errJobInterrupted)
	}
}
