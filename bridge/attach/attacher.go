package attach

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Config configures an Attacher.
type Config struct {
	// Resolve is as in use.Config. Required.
	Resolve func(ctx context.Context, query string) (use.Target, error)
	// Opened is as in use.Config. Default: nothing is called.
	Opened func(query string, target use.Target)
	// Watch is as in use.Config. Default: no signals, only retries with growing pauses.
	Watch func() (changes <-chan struct{}, stop func())
	// Dial is as in use.Config. Required.
	Dial func(ctx context.Context, owner identity.NodeID) (net.Conn, error)
	// Agent is for a program that is not the agent: the agent finds the devices and dials
	// their nodes. Then the four fields above, Hold and Window have no effect. Default: nil.
	Agent *client.Client
	// Query is for a program with Agent that decides itself which stick a name means. It
	// returns what to ask the agent for, such as NAME@NODE. It is called before each attempt
	// to reach the device of an attachment. After an error the application waits, as for a
	// device that is away. Default: the attachment's device as it is.
	Query func(ctx context.Context, device string) (string, error)
	// Observe may replace the Resolve and Dial with which an application of an attachment uses
	// its device. where is the attachment's path or address. Default: they stay.
	Observe func(where, device string, config use.Config) use.Config
	// Devpts returns the absolute path of the devpts in which to make the terminal for a
	// link, "" for /dev/pts. Default: always /dev/pts.
	Devpts func(link string) string
	// Hold is how long an application does not notice an outage, before it is hung up. It
	// counts until the owner sends the hold time of the device's rule. Default 15 s.
	Hold time.Duration
	// Window is how many bytes a session keeps in each direction. Default
	// session.DefaultWindow.
	Window int
	// Files keeps terminals and sessions of PTY attachments over a restart of this process.
	// Default: none; then applications are hung up when Run ends.
	Files FileStore
	// Memory is what OnMemory last got in an earlier process. Default: nothing is known.
	Memory Memory
	// OnMemory is called when the Memory changes, to store it. Default: nothing is called.
	OnMemory func(Memory)
	// Logger. Default: discard.
	Logger *slog.Logger
}

func (c Config) withDefaults() Config {
	if c.Resolve == nil {
		c.Resolve = func(_ context.Context, query string) (use.Target, error) {
			return use.Target{}, fmt.Errorf("resolve %q: no registry", query)
		}
	}
	if c.Opened == nil {
		c.Opened = func(string, use.Target) {}
	}
	if c.Watch == nil {
		c.Watch = func() (<-chan struct{}, func()) { return nil, func() {} }
	}
	if c.Dial == nil {
		c.Dial = func(context.Context, identity.NodeID) (net.Conn, error) {
			return nil, errors.New("no mesh")
		}
	}
	if c.Query == nil {
		c.Query = func(_ context.Context, device string) (string, error) { return device, nil }
	}
	if c.Observe == nil {
		c.Observe = func(_, _ string, config use.Config) use.Config { return config }
	}
	if c.Devpts == nil {
		c.Devpts = func(string) string { return "" }
	}
	if c.Hold <= 0 {
		c.Hold = session.DefaultHold
	}
	if c.Window <= 0 {
		c.Window = session.DefaultWindow
	}
	if c.OnMemory == nil {
		c.OnMemory = func(Memory) {}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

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
var ErrPlaceTaken = errors.New("another attachment is already there")

// ErrNoAttachment is wrapped by Detach if there is no attachment with that ID.
var ErrNoAttachment = errors.New("no such attachment")

// Attacher makes devices usable for local applications; see the package comment. All methods
// are safe for concurrent use.
type Attacher struct {
	config Config
	memory *remembered
	usb    usbKernel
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
	staleLinks  []staleLink
}

// New returns an Attacher that does nothing until Run.
func New(config Config) *Attacher {
	config = config.withDefaults()
	return &Attacher{config: config, memory: recall(config), usb: realKernel(), attachments: map[string]*attachment{}, byPlace: map[string]*attachment{}, lastID: map[string]int{}, started: make(chan struct{})}
}

// useConfig returns the configuration for one use of a device. Call leave after the use.
func (a *Attacher) useConfig(device string) (config use.Config, leave func()) {
	if a.config.Agent != nil {
		config, leave = a.config.Agent.Attached(device)
		resolve := config.Resolve
		config.Resolve = func(ctx context.Context, device string) (use.Target, error) {
			query, err := a.config.Query(ctx, device)
			if err != nil {
				return use.Target{}, err
			}
			return resolve(ctx, query)
		}
		return config, leave
	}
	c := a.config
	return use.Config{Resolve: c.Resolve, Opened: c.Opened, Watch: c.Watch, Dial: c.Dial, Hold: c.Hold, Window: c.Window}, func() {}
}

// Run keeps the attachments working until ctx is done, and then returns nil. It sets up
// attachments that were made before. If one fails, Run tries again.
func (a *Attacher) Run(ctx context.Context) error {
	var workers sync.WaitGroup
	a.mu.Lock()
	if a.newContext != nil {
		a.mu.Unlock()
		return errors.New("run attacher: it is running")
	}
	ctx, end := shutdownContext(ctx)
	defer end()
	a.newContext = func() (context.Context, context.CancelFunc) { return context.WithCancel(ctx) }
	a.workers = &workers
	a.removeStaleLinksLocked()
	a.releaseLeftoversLocked() // first, because a new attachment may have the path of a removed one
	for _, id := range slices.Sorted(maps.Keys(a.attachments)) {
		a.startLocked(a.attachments[id])
	}
	a.mu.Unlock()
	a.first.Do(func() { close(a.started) })
	<-ctx.Done()
	a.mu.Lock()
	a.newContext, a.workers = nil, nil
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
	t.cancel, t.stopped = cancel, stopped
	a.workers.Go(func() {
		defer close(stopped)
		defer cancel()
		t.run(ctx)
	})
}

// Attach makes an attachment. While Run runs, Attach waits until the link or the listener is
// there, a matter of milliseconds, and fails if they cannot be made. Otherwise Run makes them
// later. Attaching the same device at the same place again changes nothing.
func (a *Attacher) Attach(s client.AttachmentSpec, by Requester) (use.Status, error) {
	if err := s.Err(); err != nil {
		return use.Status{}, err
	}
	a.mu.Lock()
	if other := a.byPlace[s.Where()]; other != nil && !s.HasFreePort() {
		a.mu.Unlock()
		if other.spec.Device == s.Device {
			return other.status(), nil
		}
		return use.Status{}, fmt.Errorf("attach %q at %s: %w: %s", s.Device, s.Where(), ErrPlaceTaken, other.id)
	}
	id := a.freeID(s.Where())
	t := newAttachment(a, id, s, by)
	a.attachments[id], a.byPlace[s.Where()] = t, t
	running := a.newContext != nil
	if running {
		a.startLocked(t)
	}
	stopped := t.stopped
	a.mu.Unlock()
	if !running {
		return t.status(), nil
	}
	select {
	case <-t.ready:
	case <-stopped:
	}
	if err := t.setupError(); err != nil {
		_ = a.Detach(id)
		return use.Status{}, fmt.Errorf("attach %q: %w", s.Device, err)
	}
	return t.status(), nil
}

// freeID makes an ID from an attachment's path or address. mu is held.
func (a *Attacher) freeID(where string) string {
	id := where
	for n := max(2, a.lastID[where]); a.attachments[id] != nil; n++ {
		id, a.lastID[where] = fmt.Sprintf("%s-%d", where, n), n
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
	delete(a.byPlace, t.spec.Where())
	delete(a.lastID, t.spec.Where())
	cancel, stopped := t.cancel, t.stopped
	a.mu.Unlock()
	if cancel != nil {
		cancel()
		<-stopped
		a.memory.forgetLink(t.spec.Where())
	}
	return nil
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
	return t.status(), true
}

// Statuses returns all attachments, sorted by ID.
func (a *Attacher) Statuses() []use.Status {
	a.mu.Lock()
	all := make([]*attachment, 0, len(a.attachments))
	for _, t := range a.attachments {
		all = append(all, t)
	}
	a.mu.Unlock()
	statuses := make([]use.Status, 0, len(all))
	for _, t := range all {
		statuses = append(statuses, t.status())
	}
	slices.SortFunc(statuses, func(x, y use.Status) int { return strings.Compare(x.ID, y.ID) })
	return statuses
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
