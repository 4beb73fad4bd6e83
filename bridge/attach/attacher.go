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

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/modbusport"
	"github.com/serialspan/serialspan/bridge/attach/internal/sockport"
	"github.com/serialspan/serialspan/bridge/attach/internal/streamport"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Requester is the user who requested an attachment. An agent that runs as root creates the link with
// this user's file permissions.
type Requester struct {
	User   int   // user ID; 0 means root
	Groups []int // group IDs of User
	// MakeDirs creates missing directories in the link's path.
	MakeDirs bool
	// Claim names the user to which a scheduler has assigned the device; see session.Open.
	Claim string
}

// ErrPlaceTaken is wrapped by Attach if another attachment already has the same path or address.
var ErrPlaceTaken = errors.New("another attachment already exists there")

// ErrNoAttachment is wrapped by Detach if there is no attachment with that ID.
var ErrNoAttachment = errors.New("no such attachment")

// Attacher makes devices usable for local programs; see the package comment. All methods are safe for
// concurrent use.
type Attacher struct {
	config  Config
	memory  *remembered
	devices *local.Devices
	// browsers counts the connections that were closed because they came from a browser.
	browsers atomic.Uint64
	started  chan struct{} // closed by the first Run
	first    sync.Once     // closes started

	mu sync.Mutex
	// newContext returns a context for one attachment, which ends when Run does. workers tracks the
	// goroutines that Run waits for. Both are nil while Run is not running.
	newContext  func() (context.Context, context.CancelFunc)
	workers     *sync.WaitGroup
	attachments map[string]*attachment // keyed by ID
	byPlace     map[string]*attachment // keyed by the path or address in the spec
	// lastID holds the numeric suffix of the newest ID for each address whose port the system chooses.
	// Detach deletes the entry, so that the freed ID can be reused.
	lastID map[string]int
	system system
}

// New returns an Attacher that does nothing until Run.
func New(config Config) *Attacher {
	c := config.withDefaults()
	a := &Attacher{
		config: c, memory: recall(c), attachments: map[string]*attachment{},
		byPlace: map[string]*attachment{}, lastID: map[string]int{}, started: make(chan struct{}),
	}
	a.system = newSystem(&a.config, a.memory, a.countTerminals)
	a.devices = &local.Devices{
		Use: use.Config{
			Resolve: c.Resolve, Look: c.Resolve, Opened: c.Opened, Watch: c.Watch, Dial: c.Dial,
			Report: incident.WithoutProblems(c.Report), Hold: c.Hold, Window: c.Window,
		},
		Agent: c.Agent, Query: c.Query, Observe: c.Observe, RuleLine: a.memory.line, NoteRule: a.memory.noteRule,
		ZWave: a.memory,
	}
	return a
}

// Run keeps the attachments working until ctx is done, and then returns nil. It also sets up the
// attachments that were added before it started. If setting one up fails, Run retries.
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

// Started returns a channel that is closed once Run has started. From then on, Attach reports whether
// the attachment could be set up, and which port the system chose.
func (a *Attacher) Started() <-chan struct{} { return a.started }

// startLocked runs the attachment in one of Run's worker goroutines. The caller holds mu.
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

// Attach adds an attachment. While Run is running, Attach waits until the link or the listening socket has been
// created, which takes milliseconds, and fails if that is not possible. Otherwise Run creates them when
// it starts. Attaching the same device at the same path or address again changes nothing.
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

// freeID derives an unused ID from an attachment's path or address. The caller holds mu.
func (a *Attacher) freeID(where string) string {
	id := where
	for n := max(2, a.lastID[where]); a.attachments[id] != nil; n++ {
		id = fmt.Sprintf("%s-%d", where, n)
		a.lastID[where] = n
	}
	return id
}

// Detach ends an attachment. When it returns, the link or listening socket is gone and the session is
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

// Take makes an attachment take over its device from the current consumer, once. The attachment's
// program stays connected. Take does nothing if there is no attachment with this ID.
func (a *Attacher) Take(id string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if t := a.attachments[id]; t != nil {
		t.Memory.Right.Force()
	}
}

// Browsers returns how many connections were closed because they came from a browser: web
// pages must not reach a device.
func (a *Attacher) Browsers() uint64 { return a.browsers.Load() }

// Status returns the status of the attachment with this ID. It returns false if there is no such attachment.
func (a *Attacher) Status(id string) (use.Status, bool) {
	a.mu.Lock()
	t := a.attachments[id]
	a.mu.Unlock()
	if t == nil {
		return use.Status{}, false
	}
	return t.side.Status(), true
}

// Statuses returns the status of every attachment, sorted by ID.
func (a *Attacher) Statuses() []use.Status {
	all := a.all()
	statuses := make([]use.Status, 0, len(all))
	for _, t := range all {
		statuses = append(statuses, t.side.Status())
	}
	return statuses
}

// Problems returns the results of Diagnose as text, each in the form "object: cause; what to do".
func (a *Attacher) Problems() []string { return problem.Texts(a.Diagnose()) }

// Diagnose returns the persistent problems on the local side of the attachments. Statuses reports
// failures between an attachment and its device.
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

// attachment is an Attacher's entry for one attachment.
type attachment struct {
	*local.Attachment
	side      local.Side
	requester Requester
	cancel    context.CancelFunc // nil until the attachment is started; Attacher.mu guards cancel and stopped
	stopped   chan struct{}      // closed when side.Run has returned
}

// newAttachment returns an attachment with the local.Side implementation for its kind.
func (a *Attacher) newAttachment(id string, s client.AttachmentSpec, by Requester) *attachment {
	t := &attachment{Attachment: local.New(id, s, by.Claim, a.devices, a.config.Logger), requester: by}
	switch {
	case isTerminal(s):
		t.side = a.system.newTerminal(t.Attachment, by)
	case s.Kind() == client.KindUnix:
		t.side = a.newStreamPort(t.Attachment, a.system.unixSocket(s, by))
	case s.Kind() == client.KindModbus:
		t.side = modbusport.New(t.Attachment, sockport.TCP(s), &a.browsers)
	default:
		t.side = a.newStreamPort(t.Attachment, sockport.TCP(s))
	}
	return t
}

func (a *Attacher) newStreamPort(t *local.Attachment, open sockport.Open) *streamport.Port {
	p := streamport.New(t, open, &a.browsers)
	a.system.keepClients(p, t)
	return p
}

func (a *Attacher) countTerminals() (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range a.attachments {
		if isTerminal(t.Spec) {
			n++
		}
	}
	return n
}

// isTerminal reports whether programs open the attachment as a terminal.
func isTerminal(s client.AttachmentSpec) bool {
	return s.Kind() == client.KindPTY || s.Kind() == client.KindUSB
}
