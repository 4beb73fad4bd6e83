package attach

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/attach/internal/listener"
	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/modbusport"
	"github.com/serialspan/serialspan/bridge/attach/internal/streamport"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Requester is the user who requested an attachment. An agent that runs as root makes the
// link with this user's file permissions.
type Requester struct {
	User   int   // user ID; 0: root
	Groups []int // group IDs of User
	// MakeDirs makes missing directories in the link's path.
	MakeDirs bool
	// Claim is as in session.Open.
	Claim string
}

// ErrPlaceTaken is wrapped when two attachments have the same path or address.
var ErrPlaceTaken = errors.New("another attachment already exists there")

// ErrNoAttachment is wrapped by Detach if there is no attachment with that ID.
var ErrNoAttachment = errors.New("no such attachment")

// Attacher makes devices usable for local applications; see the package comment. All methods
// are safe for concurrent use.
type Attacher struct {
	config  Config
	memory  *remembered
	devices *local.Devices
	// browsers is how many connections of browsers were closed.
	browsers atomic.Uint64
	started  chan struct{} // closed by the first Run
	first    sync.Once     // closes started

	mu sync.Mutex
	// newContext makes a context for one attachment, which ends with Run. Run joins workers.
	// Both are nil while Run does not run.
	newContext  func() (context.Context, context.CancelFunc)
	workers     *sync.WaitGroup
	attachments map[string]*attachment // by ID
	byPlace     map[string]*attachment // by the path or address of the spec
	lastID      map[string]int         // the number in the newest ID of an address with a free port, until a Detach frees one
	system      system
}

// New returns an Attacher that does nothing until Run.
func New(config Config) *Attacher {
	c := config.withDefaults()
	a := &Attacher{config: c, memory: recall(c), attachments: map[string]*attachment{}, byPlace: map[string]*attachment{}, lastID: map[string]int{}, started: make(chan struct{})}
	a.system = newSystem(&a.config, a.memory)
	a.devices = &local.Devices{
		Use:   use.Config{Resolve: c.Resolve, Look: c.Resolve, Opened: c.Opened, Watch: c.Watch, Dial: c.Dial, Report: c.Report, Hold: c.Hold, Window: c.Window},
		Agent: c.Agent, Query: c.Query, Observe: c.Observe, RuleLine: a.memory.line, NoteRule: a.memory.noteRule,
	}
	return a
}

// Run keeps the attachments working until ctx is done, and then returns nil. It sets up
// attachments that were made before. If one fails, Run tries again.
func (a *Attacher) Run(ctx context.Context) error {
	var workers sync.WaitGroup
	a.mu.Lock()
	if a.newContext != nil {
		a.mu.Unlock()
		return errors.New("run attacher: already running")
	}
	ctx, end := shutdownContext(ctx)
	defer end()
	a.newContext = func() (context.Context, context.CancelFunc) { return context.WithCancel(ctx) }
	a.workers = &workers
	a.system.cleanUp(a.attachments)
	for _, id := range slices.Sorted(maps.Keys(a.attachments)) {
		a.startLocked(a.attachments[id])
	}
	a.mu.Unlock()
	a.first.Do(func() { close(a.started) })
	<-ctx.Done()
	a.mu.Lock()
	a.newContext = nil
	a.workers = nil
	a.mu.Unlock()
	workers.Wait()
	return nil
}

// Started returns a channel that is closed once Run runs. From then on, Attach reports whether
// the attachment could be set up, and the port that the system chose.
func (a *Attacher) Started() <-chan struct{} { return a.started }

// startLocked runs the attachment on the workers of Run. mu is held.
func (a *Attacher) startLocked(t *attachment) {
	ctx, cancel := a.newContext()
	stopped := make(chan struct{})
	t.cancel = cancel
	t.stopped = stopped
	a.workers.Go(func() {
		defer close(stopped)
		defer cancel()
		t.side.Run(ctx)
	})
}

// Attach makes an attachment. While Run runs, Attach waits until the link or the listener is
// there, a matter of milliseconds, and fails if they cannot be made. Otherwise Run makes them
// later. Attaching the same device at the same place again changes nothing.
func (a *Attacher) Attach(s client.AttachmentSpec, by Requester) (use.Status, error) {
	if err := s.Err(); err != nil {
		return use.Status{}, err
	}
	if err := a.system.check(s); err != nil {
		return use.Status{}, err
	}
	a.mu.Lock()
	if other := a.byPlace[s.Where()]; other != nil && !s.HasFreePort() {
		a.mu.Unlock()
		if other.Spec.Device == s.Device {
			return other.side.Status(), nil
		}
		return use.Status{}, fmt.Errorf("attach %q at %s: %w: %s", s.Device, s.Where(), ErrPlaceTaken, other.ID)
	}
	id := a.freeID(s.Where())
	t := a.newAttachment(id, s, by)
	a.attachments[id] = t
	a.byPlace[s.Where()] = t
	running := a.newContext != nil
	if running {
		a.startLocked(t)
	}
	stopped := t.stopped
	a.mu.Unlock()
	if !running {
		return t.side.Status(), nil
	}
	select {
	case <-t.Ready():
	case <-stopped:
	}
	if err := t.SetupError(); err != nil {
		_ = a.Detach(id)
		return use.Status{}, fmt.Errorf("attach %q: %w", s.Device, err)
	}
	return t.side.Status(), nil
}

// freeID makes an ID from an attachment's path or address. mu is held.
func (a *Attacher) freeID(where string) string {
	id := where
	for n := max(2, a.lastID[where]); a.attachments[id] != nil; n++ {
		id = fmt.Sprintf("%s-%d", where, n)
		a.lastID[where] = n
	}
	return id
}

// Detach ends an attachment. When it returns, the link or listener is gone and the session is
// closed. Its error wraps ErrNoAttachment.
func (a *Attacher) Detach(id string) error {
	a.mu.Lock()
	t, ok := a.attachments[id]
	delete(a.attachments, id)
	if !ok {
		a.mu.Unlock()
		return fmt.Errorf("detach %q: %w", id, ErrNoAttachment)
	}
	delete(a.byPlace, t.Spec.Where())
	delete(a.lastID, t.Spec.Where())
	cancel, stopped := t.cancel, t.stopped
	a.mu.Unlock()
	if cancel != nil {
		cancel()
		<-stopped
		a.memory.forgetLink(t.Spec.Where())
	}
	return nil
}

// Take makes an attachment take its device from the present user, once. Its application stays connected.
// Take does nothing if there is no attachment with this ID.
func (a *Attacher) Take(id string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if t := a.attachments[id]; t != nil {
		t.Right.Force()
	}
}

// Browsers returns how many connections were closed because they came from a browser: web
// pages must not reach a device.
func (a *Attacher) Browsers() uint64 { return a.browsers.Load() }

// Status returns the attachment with this ID; false: there is none.
func (a *Attacher) Status(id string) (use.Status, bool) {
	a.mu.Lock()
	t := a.attachments[id]
	a.mu.Unlock()
	if t == nil {
		return use.Status{}, false
	}
	return t.side.Status(), true
}

// Statuses returns all attachments, sorted by ID.
func (a *Attacher) Statuses() []use.Status {
	all := a.all()
	statuses := make([]use.Status, 0, len(all))
	for _, t := range all {
		statuses = append(statuses, t.side.Status())
	}
	return statuses
}

// Problems returns those of Diagnose, each as "object: cause; what to do".
func (a *Attacher) Problems() []string { return problem.Texts(a.Diagnose()) }

// Diagnose returns what keeps going wrong on the local side of attachments. What goes wrong between
// an attachment and its device is in Statuses.
func (a *Attacher) Diagnose() []problem.Problem {
	a.mu.Lock()
	system, attachments := a.system, maps.Clone(a.attachments)
	a.mu.Unlock()
	problems := system.problems(attachments)
	for _, t := range a.all() {
		problems = append(problems, t.side.Problems()...)
	}
	return problems
}

// WaitSetUp waits until the Attacher has tried once to set up each attachment, or until ctx is
// done.
func (a *Attacher) WaitSetUp(ctx context.Context) error {
	for _, t := range a.all() {
		if !chans.Wait(ctx, t.Ready()) {
			return ctx.Err()
		}
	}
	return nil
}

// all returns the attachments, sorted by ID.
func (a *Attacher) all() []*attachment {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.SortedFunc(maps.Values(a.attachments), func(x, y *attachment) int { return strings.Compare(x.ID, y.ID) })
}

// shutdownContext returns a context that ends with ctx, with use.ErrShutdown as the cause.
func shutdownContext(ctx context.Context) (context.Context, func()) {
	inner, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { cancel(use.ErrShutdown) })
	return inner, func() {
		stop()
		cancel(nil)
	}
}

// attachment is one member of an Attacher's set.
type attachment struct {
	*local.Attachment
	side      local.Side
	requester Requester
	cancel    context.CancelFunc // nil: not started; guarded by Attacher.mu, like stopped
	stopped   chan struct{}      // closed at the end of side.Run
}

// newAttachment returns an attachment with the side of its kind.
func (a *Attacher) newAttachment(id string, s client.AttachmentSpec, by Requester) *attachment {
	t := &attachment{Attachment: local.New(id, s, by.Claim, a.devices, a.config.Logger), requester: by}
	switch {
	case isTerminal(s):
		t.side = a.system.newTerminal(t.Attachment, by)
	case s.Kind() == client.KindUnix:
		t.side = streamport.New(t.Attachment, a.system.unixSocket(s, by), &a.browsers)
	case s.Kind() == client.KindModbus:
		t.side = modbusport.New(t.Attachment, &a.browsers)
	default:
		t.side = streamport.New(t.Attachment, listener.TCP(s), &a.browsers)
	}
	return t
}

// isTerminal reports whether applications open the attachment as a terminal.
func isTerminal(s client.AttachmentSpec) bool {
	return s.Kind() == client.KindPTY || s.Kind() == client.KindUSB
}
