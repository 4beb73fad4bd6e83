// Package local has what all kinds of attachments have in common: the interface Side, the state
// behind the status, and the way to the device. It knows no kind, and nothing of the operating system.
//
// The only goroutine that it starts is that of a use, on the caller's workers.
package local

import (
	"context"
	"fmt"
	"log/slog"
	"os/user"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/backoff"
	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/internal/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Side is the local side of an attachment. Each kind of attachment implements it. Its methods are
// safe for concurrent use.
type Side interface {
	// Run sets up the side and serves its applications, until ctx is done. It joins its goroutines.
	Run(ctx context.Context)
	// Status returns that of the Attachment, with what only this kind knows.
	Status() use.Status
	// Problems returns what keeps going wrong on this side; see Attachment.Problems.
	Problems() []problem.Problem
}

// Attachment is the state that all kinds have: whether the local side is set up, the present use,
// and the counters. It is safe for concurrent use. Its exported fields do not change.
type Attachment struct {
	ID      string
	Spec    client.AttachmentSpec
	Log     *slog.Logger
	Devices *Devices
	Right   *use.Right
	Modbus  use.ModbusRecord

	claim string
	ready chan struct{} // closed after the first attempt to set up
	first sync.Once     // closes ready

	mu        sync.Mutex
	where     string
	setupErr  error     // why the local side could not be set up; nil: it is set up
	waitUntil time.Time // until when a new client may wait for the device; zero: it was never there
	lastErr   error     // why the last use ended, unless the application closed
	use       *use.Use  // nil: no application
	// servedUntil is when the last use that had a session ended.
	servedUntil time.Time
	// suggested is Status.SuggestedHangup while there is no use.
	suggested  use.Hangup
	totals     use.Totals
	state      use.State // in the last Status
	stateSince time.Time // of state
}

// The first and the longest pause before another attempt to set up the local side.
const (
	FirstSetupPause = time.Second
	MaxSetupPause   = 30 * time.Second
)

// New returns an attachment that is not set up. claim is as in session.Open.
func New(id string, s client.AttachmentSpec, claim string, devices *Devices, log *slog.Logger) *Attachment {
	take := s.Take
	if s.Kind() == client.KindModbus {
		take = session.TakePolite // an older owner does not refuse it, and would kick its device's user
	}
	return &Attachment{
		ID: id, Spec: s, Log: log.With("attachment", id, "device", s.Device), Devices: devices, Right: use.NewRight(take),
		claim: claim, ready: make(chan struct{}), where: s.Where(), stateSince: time.Now(),
	}
}

// Repeat calls serve again and again, until ctx is done. serve sets up the local side, calls SetUp,
// and serves it. Its error is shown in the status, and the next call follows after a pause.
func (a *Attachment) Repeat(ctx context.Context, serve func(context.Context) error) {
	pause := backoff.Backoff{First: FirstSetupPause, Most: MaxSetupPause}
	for ctx.Err() == nil {
		err := serve(ctx)
		if err == nil {
			pause.Reset()
			continue
		}
		a.Log.Warn("attachment cannot be set up, retrying", "err", err)
		a.noteAttempt(a.Where(), err)
		pause.Wait(ctx, 0, nil)
	}
}

// SetUp notes that applications can use the attachment at this path or address.
func (a *Attachment) SetUp(where string) { a.noteAttempt(where, nil) }

func (a *Attachment) noteAttempt(where string, err error) {
	a.mu.Lock()
	a.where = where
	a.setupErr = err
	a.mu.Unlock()
	a.first.Do(func() { close(a.ready) })
}

// Ready returns a channel that is closed after the first attempt to set up.
func (a *Attachment) Ready() <-chan struct{} { return a.ready }

// SetupError returns why the last attempt to set up has failed; nil: it has not.
func (a *Attachment) SetupError() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.setupErr
}

// Where returns the path, or the address with the port that the system chose.
func (a *Attachment) Where() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.where
}

// UseSpec is what a kind of attachment says about a new use.
type UseSpec struct {
	Sink link.Sink
	// Options are those that depend on the kind. StartUse adds those of the spec.
	Options use.Options
	// UnreadSince is the earliest time at which the application may have written bytes that nobody has read yet.
	// Zero: it has only just opened its port.
	UnreadSince time.Time
	// Prepare is called before the use starts. It may be nil.
	Prepare func(*use.Use)
	// Ended is called with the reason when the use ends.
	Ended func(error)
}

// StartUse starts a use on the workers. An attachment has one use at a time.
func (a *Attachment) StartUse(ctx context.Context, workers *sync.WaitGroup, spec UseSpec) *use.Use {
	o := spec.Options
	o.Device = a.Spec.Device
	o.Kind = string(a.Spec.Kind())
	o.Claim = a.claim
	o.Program = a.program()
	o.ModbusRecord = &a.Modbus
	o.IsUnhurried = true
	o.ReadOnly = a.Spec.ReadOnly
	o.Gather = time.Duration(a.Spec.Gather)
	o.AnswerWithin = time.Duration(a.Spec.AnswerWithin)
	switch a.Spec.Assist {
	case client.AssistZWave:
		o.Assist = session.AssistBoth
	case client.AssistZigbee:
		o.Assist = session.AssistZigbee
	}
	switch a.Spec.Hangup {
	case client.HangupReplug:
		o.Hangup = use.HangupReplug
	case client.HangupNever:
		o.Hangup = use.HangupNever
		o.Waited = a.timeAlreadyWaited(spec.UnreadSince)
	}
	config, leave := a.Devices.useConfig(a.Spec.Device)
	if opened := config.Opened; o.Frameless { // such a terminal shows the rule's line
		config.Opened = func(query string, target use.Target) {
			a.Devices.NoteRule(a.Spec.Device, target)
			opened(query, target)
		}
	}
	config = a.Devices.Observe(a.Where(), a.Spec.Device, config)
	u := use.New(&config, a.Log, spec.Sink, a.Right, o)
	if spec.Prepare != nil {
		spec.Prepare(u)
	}
	a.mu.Lock()
	a.use = u
	a.lastErr = nil
	a.mu.Unlock()
	u.Start(ctx, workers, func(err error) {
		leave()
		seen, suspended := u.View(), u.IsSuspended()
		a.mu.Lock()
		if !suspended { // otherwise its totals go to the next process
			a.totals.Add(seen.Totals)
		}
		if u.HadSession() {
			a.waitUntil = time.Now().Add(u.HoldTime())
			a.servedUntil = time.Now()
		}
		a.suggested = use.HangupOutage
		if u.Status().SuggestedHangup == use.HangupNever { // the other value is only for an application that still has its port open
			a.suggested = use.HangupNever
		}
		a.use = nil
		if err != use.ErrLocalClosed && ctx.Err() == nil {
			a.lastErr = err
			a.Log.Warn("application was hung up", "err", err)
		}
		a.mu.Unlock()
		spec.Ended(err)
	})
	return u
}

// timeAlreadyWaited returns how long an application has waited behind others that never got the device. That time counts
// towards its hold time. Otherwise the commands of a queue of applications would be delivered later and later.
func (a *Attachment) timeAlreadyWaited(unreadSince time.Time) time.Duration {
	if unreadSince.IsZero() {
		return 0
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return min(time.Since(unreadSince), time.Since(a.servedUntil))
}

// program names the attachment's application in incidents.
func (a *Attachment) program() string {
	switch {
	case a.claim != "":
		return "the pod of claim " + a.claim
	case a.Spec.Kind() == client.KindPTY, a.Spec.Kind() == client.KindUSB:
		return "the program at " + a.Where()
	}
	return "the client of " + a.Where()
}

// Report reports an incident that belongs to no use. With Devices.Agent it waits for the agent, for a
// second at most.
func (a *Attachment) Report(i use.Incident) {
	config, leave := a.Devices.useConfig(a.Spec.Device)
	defer leave()
	if config.Report != nil {
		i.Device, _, _ = strings.Cut(a.Spec.Device, "@")
		i.Program = a.program()
		config.Report(i)
	}
}

// SwapError sets the error that the status shows while there is no use, and returns the one before.
func (a *Attachment) SwapError(err error) (before error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before, a.lastErr = a.lastErr, err
	return before
}

// Totals returns the counters of all uses that have ended.
func (a *Attachment) Totals() use.Totals {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.totals
}

// Count adds to the counters.
func (a *Attachment) Count(more use.Totals) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.totals.Add(more)
}

// MayWait reports whether a new client of a listener may wait for the device, because the last
// session ended less than the hold time ago. Otherwise its connection is closed at once if the
// device is away or busy. So a client can find out whether the device is there.
func (a *Attachment) MayWait() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Now().Before(a.waitUntil) // the zero time is long ago
}

// Status returns the status without the numbers of clients.
func (a *Attachment) Status() use.Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	sum := a.totals
	s := use.Status{Err: a.lastErr, SuggestedHangup: a.suggested}
	if a.Spec.Assist != "" {
		s.Assist = use.AssistOn // at the next open
	}
	s.IsStarting = !chans.IsClosed(a.ready)
	switch u := a.use; {
	case a.setupErr != nil:
		s.State = use.Failed
		s.Err = a.setupErr
	case u != nil:
		s = u.Status()
		sum.Add(use.Totals{Sent: s.Sent, Received: s.Received, Resumed: s.Resumed, Gaps: s.Gaps, Lost: s.Lost, Refusals: s.Refusals})
	}
	s.ID = a.ID
	s.Device = a.Spec.Device
	s.Kind = string(a.Spec.Kind())
	s.Where = a.where
	s.Sent = sum.Sent
	s.Received = sum.Received
	s.Resumed = sum.Resumed
	s.Gaps = sum.Gaps
	s.Lost = sum.Lost
	s.Refusals = sum.Refusals
	s.Modbus = a.Modbus.Counts()
	if s.State != a.state {
		a.state = s.State
		a.stateSince = time.Now()
	}
	s.Age = time.Since(a.stateSince)
	return s
}

// Problems gives problems the object "attachment WHERE". It leaves out zero values, and adds the problem
// and the note of its Modbus requests.
func (a *Attachment) Problems(found ...problem.Problem) (all []problem.Problem) {
	device, _, _ := strings.Cut(a.Spec.Device, "@")
	for _, p := range append(found, a.Modbus.Problem().HiddenBy(problem.OfDevice(device)), consumer.NotesOf(&a.Modbus).Current()) {
		if !p.IsZero() {
			p.Object = "attachment " + a.Where()
			all = append(all, p)
		}
	}
	return all
}

// Owners returns the user and the group of an attachment's file.
func Owners(f *client.File) (uid, gid int, err error) {
	if uid, err = userID(f.Owner); err == nil {
		gid, err = groupID(f.Group)
	}
	return uid, gid, err
}

// userID returns the ID of a user. It is 0 for no name: then the file belongs to the agent's
// user.
func userID(name string) (int, error) {
	if name == "" {
		return 0, nil
	}
	if n, err := strconv.Atoi(name); err == nil && n >= 0 {
		return n, nil
	}
	u, err := user.Lookup(name)
	if err != nil {
		return 0, fmt.Errorf("look up user %q: %w; create it or choose a different user", name, err)
	}
	return strconv.Atoi(u.Uid)
}

// groupID returns the ID of a group, 0 for no name.
func groupID(group string) (int, error) {
	if group == "" {
		return 0, nil
	}
	if n, err := strconv.Atoi(group); err == nil && n >= 0 {
		return n, nil
	}
	g, err := user.LookupGroup(group)
	if err != nil {
		return 0, fmt.Errorf("look up group %q: %w; create it or choose a different group", group, err)
	}
	return strconv.Atoi(g.Gid)
}
