package ptyuart

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	// reopenTime is how long a program has to open the port again, once the device is back.
	reopenTime = 20 * time.Second
	// strandedPoll is the interval at which a stranded program is checked.
	strandedPoll = time.Second
	// renewAfter is the interval at which a report is repeated, because the agent forgets it after a minute.
	renewAfter = 20 * time.Second
	// searchLifetime is the longest expected time between a call that has lost its session, and the hang-up.
	searchLifetime = 5 * time.Second
)

// stranded describes the programs that the latest hang-up has affected. The zero value means that there are none.
type stranded struct {
	programs *pty.Stranded
	next     string // the advice
}

// programSearch is the latest search for the programs of a terminal.
type programSearch struct {
	mu    sync.Mutex
	found *pty.Stranded
	at    time.Time
}

// findPrograms returns the programs that have t open, or nil. A blocked ioctl fails shortly before the hang-up, and
// its program may close the port at once. So such an ioctl calls findPrograms first, and the hang-up reuses the result.
func (t *terminal) findPrograms() *pty.Stranded {
	s := &t.search
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.found != nil && time.Since(s.at) < searchLifetime {
		return s.found
	}

	s.found = nil
	if t.input.hasProgram() {
		s.found = pty.FindStranded(t.tty.Node)
		s.at = time.Now()
	}
	return s.found
}

// beforeFailure must be called before an ioctl fails with err.
func (t *terminal) beforeFailure(err error) {
	if isSessionLost(err) || t.connection.ctx.Err() != nil {
		t.findPrograms()
	}
}

// noteStranded records the programs that have t open. Call it just before t is hung up.
func (p *Port) noteStranded(t *terminal) {
	programs := t.findPrograms()
	if programs == nil {
		return // the programs of an earlier hang-up may still be stranded
	}

	p.stranded = stranded{programs: programs, next: "restart it"}
	if t.use.Status().SuggestedHangup == use.HangupNever && !t.needsHangups.Load() {
		p.stranded.next += "; or, if it polls or only listens, stop it, and start it again with `serialspan run --hangup auto`"
	}
}

// watch reports the programs in the background, unless they open the new terminal t in time. The caller must call
// stop, which withdraws the report.
func (s stranded) watch(ctx context.Context, t *terminal) (stop func()) {
	if s.programs == nil {
		return func() {}
	}

	r := strandedReporter{next: s.next, report: t.use.Report, note: t.note}
	r.isBack = func() bool { return t.use.Status().State == use.Connected }
	r.find = func() problem.Problem {
		if t.wasOpened.Load() {
			return problem.Problem{}
		}
		return s.programs.Problem()
	}

	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { r.run(ctx) })
	return func() {
		cancel()
		watching.Wait()
	}
}

// strandedReporter keeps the agent informed about a stranded program.
type strandedReporter struct {
	find   func() problem.Problem // returns zero once the program has recovered or exited
	isBack func() bool            // reports whether the device is available
	next   string
	report func(use.Incident)
	note   func(error)

	reported   problem.Code // empty while the agent has no report
	reportedAt time.Time
}

// run returns when ctx is done, or when the program has recovered or exited.
func (r *strandedReporter) run(ctx context.Context) {
	defer r.withdraw()

	backSince := time.Now()
	for tick := time.Tick(strandedPoll); chans.Wait(ctx, tick); {
		switch p := r.find(); {
		case p.IsZero():
			return
		case !r.isBack():
			backSince = time.Now()
			r.withdraw()
		case time.Since(backSince) >= reopenTime:
			r.renew(p)
		}
	}
}

// renew reports p if it is new, or if the last report is getting old. It also tells the user about a new p.
func (r *strandedReporter) renew(p problem.Problem) {
	isNew := p.Code != r.reported
	if !isNew && time.Since(r.reportedAt) < renewAfter {
		return
	}

	p.Cause += ", although the device is back"
	p.Next = r.next
	if p.Code.IsNote() {
		p.Next = "if the program has stopped working, " + p.Next
	}
	if isNew {
		r.note(errors.New(p.String()))
	}

	r.report(incident.Stranded(p))
	r.reported = p.Code
	r.reportedAt = time.Now()
}

func (r *strandedReporter) withdraw() {
	if r.reported != "" {
		r.report(incident.EndOfStranded(r.reported))
		r.reported = ""
	}
}
