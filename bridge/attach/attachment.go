package attach

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/backoff"
	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// attachment is the local side of one AttachmentSpec. Attacher.Run runs run.
type attachment struct {
	attacher  *Attacher
	log       *slog.Logger
	id        string
	spec      client.AttachmentSpec
	requester Requester
	right     *use.Right
	uart      *uart.UART         // of a virtual USB stick
	cancel    context.CancelFunc // nil: not started; guarded by Attacher.mu, like stopped
	stopped   chan struct{}      // closed at the end of run
	ready     chan struct{}      // closed after the first attempt to set up
	dropped   atomic.Int64       // clients that fell behind

	mu        sync.Mutex
	where     string
	failed    error     // why the local side could not be set up; nil: it is set up
	waitUntil time.Time // until when a new client may wait for the device; zero: it was never there
	last      error     // why the last use ended, unless the application closed
	use       *use.Use  // nil: no application
	totals    use.Totals
	state     use.State // in the last Status
	since     time.Time // of state
	first     sync.Once // closes ready

	refusal   error     // why the last client was refused
	refusedAt time.Time // when that was logged
	arbiter   *arbiter  // of the listener; nil: there is none
	sharers   *arrivals // of a listener with busy "share"; nil: there is none
	unkept    error     // why the terminal is not in Config.Files

	// wanted are the line settings that an application has set on the PTY; zero: the PTY is
	// untouched. They outlive a hang-up.
	wanted line.Settings
	parity parityWish

	// For a PTY that survives a restart; see handover.go.
	stored    *storedPTY
	previous  *record // from the previous process, until the first use takes it
	continued bool    // see isContinued
}

// The first and the longest pause before another attempt to set up the local side.
const (
	firstSetupPause = time.Second
	maxSetupPause   = 30 * time.Second
)

func newAttachment(a *Attacher, id string, s client.AttachmentSpec, by Requester) *attachment {
	take := s.Take
	if s.Kind() == client.KindModbus {
		take = session.TakePolite // an older owner does not refuse it, and would kick its device's user
	}
	return &attachment{
		attacher: a, log: a.config.Logger.With("attachment", id, "device", s.Device), id: id, spec: s, requester: by,
		right: use.NewRight(take), uart: uart.New(func() {}), ready: make(chan struct{}),
		where: s.Where(), since: time.Now(),
	}
}

// run sets up the local side, and again when it fails, until ctx is done.
func (t *attachment) run(ctx context.Context) {
	pause := backoff.Backoff{First: firstSetupPause, Most: maxSetupPause}
	for ctx.Err() == nil {
		var err error
		switch {
		case t.isPTY():
			err = t.runPTY(ctx)
		case t.isUSB():
			err = t.runUSB(ctx)
		default:
			err = t.listen(ctx)
		}
		if err == nil {
			pause.Reset()
			continue
		}
		t.log.Warn("attachment cannot be set up, retrying", "err", err)
		t.setUp("", err)
		pause.Wait(ctx, 0, nil)
	}
}

// setUp notes the result of an attempt to set up the local side.
func (t *attachment) setUp(where string, err error) {
	t.mu.Lock()
	t.failed = err
	if err == nil {
		t.where = where
	}
	t.mu.Unlock()
	t.first.Do(func() { close(t.ready) })
}

func (t *attachment) setupError() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.failed
}

// startUse starts a use for an application. It calls ended with the reason when the use ends.
func (t *attachment) startUse(ctx context.Context, to link.Sink, line string, workers *sync.WaitGroup, ended func(error)) *use.Use {
	config, leave := t.attacher.useConfig(t.spec.Device)
	if opened := config.Opened; t.followsRule() {
		config.Opened = func(query string, target use.Target) {
			t.attacher.memory.noteRule(t.spec.Device, target)
			opened(query, target)
		}
	}
	t.mu.Lock()
	where := t.where
	t.mu.Unlock()
	config = t.attacher.config.Observe(where, t.spec.Device, config)
	u := use.New(&config, t.log, to, t.right, use.Options{
		Device: t.spec.Device, Kind: string(t.spec.Kind()), Line: line, SetsLine: t.isTTY() && !t.isContinued(),
		Frameless: t.isPTY() && t.spec.Line.IsZero(), FailFast: !t.isTTY() && !t.isModbus() && !t.mayWait(),
		SurvivesRestart: t.isKept(), OnChange: t.saveRecord, Claim: t.requester.Claim, Assist: t.assist(),
		ReadOnly: t.spec.ReadOnly, Gather: time.Duration(t.spec.Gather), AnswerWithin: time.Duration(t.spec.AnswerWithin),
	})
	t.continueUse(u)
	if t.isUSB() {
		t.uart.Attach(u)
	}
	t.mu.Lock()
	t.use, t.last = u, nil
	t.mu.Unlock()
	t.saveRecord()
	u.Start(ctx, workers, func(err error) {
		leave()
		seen, suspended := u.View(), u.IsSuspended()
		t.mu.Lock()
		if !suspended { // otherwise leavePTY adds the totals
			t.totals.Add(seen.Totals)
		}
		if u.HadSession() {
			t.waitUntil = time.Now().Add(u.HoldTime())
		}
		t.use = nil
		if err != use.ErrLocalClosed && ctx.Err() == nil {
			t.last = err
			t.log.Warn("application is hung up", "err", err)
		}
		t.mu.Unlock()
		if !suspended {
			t.saveRecord()
		}
		ended(err)
	})
	return u
}

func (t *attachment) assist() session.Assist {
	if t.spec.Assist == client.AssistZWave {
		return session.AssistBoth
	}
	return session.AssistNone
}

func (t *attachment) isPTY() bool { return t.spec.Kind() == client.KindPTY }

func (t *attachment) isModbus() bool { return t.spec.Kind() == client.KindModbus }

// mayWait reports whether a new client of a listener may wait for the device, because the last
// session ended less than the hold time ago. Otherwise its connection is closed at once if the
// device is away or busy. So a client can find out whether the device is there.
func (t *attachment) mayWait() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Now().Before(t.waitUntil) // the zero time is long ago
}

func (t *attachment) status() use.Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	sum := t.totals
	s := use.Status{Err: t.last}
	if t.spec.Assist != "" {
		s.Assist = use.AssistOn // at the next open
	}
	select {
	case <-t.ready:
	default:
		s.IsStarting = true
	}
	switch u := t.use; {
	case t.failed != nil:
		s.State, s.Err = use.Failed, t.failed
	case u != nil:
		s = u.Status()
		sum.Add(use.Totals{Sent: s.Sent, Received: s.Received, Resumed: s.Resumed, Gaps: s.Gaps, Lost: s.Lost})
	}
	s.ID, s.Device, s.Kind, s.Where = t.id, t.spec.Device, string(t.spec.Kind()), t.where
	s.Sent, s.Received, s.Resumed, s.Gaps, s.Lost = sum.Sent, sum.Received, sum.Resumed, sum.Gaps, sum.Lost
	s.Clients, s.ClientsDropped = t.sharers.count(), int(t.dropped.Load())
	if s.State != t.state {
		t.state, t.since = s.State, time.Now()
	}
	s.Age = time.Since(t.since)
	return s
}
