// Package bridgetest runs an owner with its devices, and any number of consumers, in
// memory, for the tests of the bridge's packages. Everything runs in one synctest
// bubble. A test can cut and freeze the streams of a World, unplug its Ports, and use
// Peers to see and control every frame of a session.
//
// World.Close joins all goroutines.
package bridgetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/device"
	"github.com/serialspan/serialspan/bridge/internal/port"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// World is a test fixture with one owner, its devices and its consumers.
type World struct {
	T         *testing.T
	Ctx       context.Context
	stop      context.CancelFunc
	Running   sync.WaitGroup
	Publisher *publish.Publisher
	changes   chan struct{} // for use.Config.Watch; only one consumer at a time gets a signal
	OwnerCtx  context.Context
	ownerStop context.CancelFunc
	owner     sync.WaitGroup

	mu      sync.Mutex
	Ports   map[string]*Port // by path
	Present []profile.Candidate
	Streams []*Stream
	Kind    string              // device kind reported to consumers; set it before starting any
	Down    bool                // dials fail
	Silent  bool                // new streams deliver no data
	Fragile *rand.Rand          // if set, each new stream breaks after a random number of bytes
	Serve   func(conn net.Conn) // if set, serves consumers' streams instead of the Publisher
	devices []registry.Device
	Opens   int   // how many times ports were opened
	Broken  error // if set, opening a port fails with this error
	opened  []*client.Port
	logged  bytes.Buffer
}

// Owner is the node that has the devices.
var Owner = identity.NodeID{0xee}

// Node is a consumer.
type Node struct {
	ID     identity.NodeID
	Client *client.Client // for programs of this node
	w      *World
}

// NewWorld starts an owner with these devices. It sets the fields of config that depend on
// the World, such as Ports.Open. config.OnDevices is called too.
func NewWorld(t *testing.T, config publish.Config, candidates ...profile.Candidate) *World {
	w := &World{T: t, Ports: map[string]*Port{}, Present: candidates, changes: make(chan struct{}, 1)}
	w.Ctx, w.stop = context.WithCancel(context.Background())
	w.startOwner(config)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("\n" + w.Logs())
		}
	})
	return w
}

func (w *World) startOwner(config publish.Config) {
	config.NodeName = "garage"
	meanwhile := config.Ports.Discover // the test's hook, which runs after the ports are listed
	config.Ports.Discover = func() ([]profile.Candidate, error) {
		w.mu.Lock()
		present := w.Present
		w.mu.Unlock()
		if meanwhile != nil {
			_, _ = meanwhile()
		}
		return present, nil
	}

	config.Policy.Profiles = withSticks(config.Policy.Profiles)
	if config.Ports.Exists == nil {
		config.Ports.Exists = func(string) bool { return false }
	}
	config.Ports.Open, config.Ports.Look = w.open, w.look

	also := config.OnDevices
	config.OnDevices = func(d []registry.Device) {
		w.mu.Lock()
		w.devices = d
		w.mu.Unlock()
		if also != nil {
			also(d)
		}
	}

	config.Logger = w.Logger("owner")
	publisher := publish.New(config)
	w.OwnerCtx, w.ownerStop = context.WithCancel(w.Ctx)
	w.Publisher = publisher
	w.owner.Go(func() {
		if err := publisher.Run(w.OwnerCtx); err != nil {
			w.T.Error(err)
		}
	})
}

// withSticks adds profiles for two sticks, which have a kind and no settings.
func withSticks(all []profile.Profile) []profile.Profile {
	return append(slices.Clip(all),
		profile.Profile{Name: "a-zwave-stick", Kind: "zwave", Matches: []profile.Match{{VID: "0658", PID: "0200"}}},
		profile.Profile{Name: "a-zigbee-stick", Kind: "zigbee", Matches: []profile.Match{{VID: "1cf1", PID: "0030"}}})
}

// Update changes the owner's policy.
func (w *World) Update(policy profile.Policy) {
	policy.Profiles = withSticks(policy.Profiles)
	w.Publisher.Update(policy)
}

// Close stops and joins everything; otherwise the synctest bubble fails.
func (w *World) Close() {
	w.mu.Lock()
	opened := w.opened
	w.Down = true // no new streams while the owner is being joined
	w.mu.Unlock()
	w.stop()
	w.owner.Wait()
	for _, p := range opened {
		_ = p.Close()
	}
	w.Running.Wait()
}

type lockedWriter struct{ w *World }

func (l lockedWriter) Write(p []byte) (int, error) {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	return l.w.logged.Write(p)
}

// Logs returns the logs of all nodes.
func (w *World) Logs() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.logged.String()
}

// Logger returns a logger that writes to Logs.
func (w *World) Logger(who string) *slog.Logger {
	h := slog.NewTextHandler(lockedWriter{w}, &slog.HandlerOptions{Level: slog.LevelDebug})
	return slog.New(h).With("node", who)
}

func (w *World) open(spec publish.PortSpec) (publish.Port, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.Opens++
	if w.Broken != nil {
		return nil, w.Broken
	}
	if !w.isPresent(spec.Path) {
		return nil, errors.New("no such device or address")
	}
	p := w.Ports[spec.Path]
	if p == nil || p.WasOpened() {
		p = NewPort()
		w.Ports[spec.Path] = p
	}
	p.Opened(spec)
	return p, nil
}

// look returns Broken if it is a BusyError that can be detected without opening the port.
func (w *World) look(string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if taken, ok := errors.AsType[*port.BusyError](w.Broken); ok && !taken.MovedLines {
		return taken
	}
	return nil
}

func (w *World) isPresent(path string) bool {
	return slices.ContainsFunc(w.Present, func(c profile.Candidate) bool { return c.Path == path })
}

// Port returns the port that was last opened at the path. Before the first open it returns
// the port that will be opened. It returns nil if there is no hardware.
func (w *World) Port(path string) *Port {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.Ports[path] == nil && w.isPresent(path) {
		w.Ports[path] = NewPort()
	}
	return w.Ports[path]
}

// Set calls f while holding w's lock, so that f can change w's fields.
func (w *World) Set(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// Consumer starts a node that resolves every name to the owner.
func (w *World) Consumer(n byte, hold time.Duration) *Node {
	id := identity.NodeID{n}
	uses := w.Uses(n, hold)
	config := attach.Config{
		Resolve: uses.Resolve, Watch: uses.Watch, Dial: uses.Dial, Hold: hold, Logger: w.Logger(fmt.Sprint("consumer ", n)),
	}
	a := attach.New(config)
	w.Running.Go(func() {
		if err := a.Run(w.Ctx); err != nil {
			w.T.Error(err)
		}
	})
	synctest.Wait()
	return &Node{id, ClientOf(config), w}
}

func (w *World) dial(_ context.Context, from identity.NodeID) (net.Conn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.Down {
		return nil, ErrCut
	}

	a, b := NewStreams(65536)
	if w.Fragile != nil {
		a.In.left, a.Out.left = 200+w.Fragile.IntN(40000), 200+w.Fragile.IntN(40000)
	}
	if w.Silent {
		a.In.Freeze()
		a.Out.Freeze()
	}
	w.Streams = append(w.Streams, a)

	serve, publisher, ctx := w.Serve, w.Publisher, w.OwnerCtx
	if serve == nil {
		serve = func(conn net.Conn) { _ = publisher.Serve(ctx, conn, from) }
	}
	w.owner.Go(func() { serve(b) })
	return a, nil
}

// Changed tells consumers to retry, as the mesh does when a path recovers.
func (w *World) Changed() {
	chans.Signal(w.changes)
}

// Freeze makes all streams accept bytes without delivering them.
func (w *World) Freeze() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.Streams {
		s.In.Freeze()
		s.Out.Freeze()
	}
}

// RestartOwner stops the Publisher and starts a new one, to simulate a process restart.
func (w *World) RestartOwner(config publish.Config) {
	w.RestartOwnerWith(func() publish.Config { return config })
}

// RestartOwnerWith is like RestartOwner, but calls config after the old Publisher has stopped.
func (w *World) RestartOwnerWith(config func() publish.Config) {
	var wasDown bool
	w.Set(func() { wasDown, w.Down = w.Down, true }) // no new streams while there is no owner
	w.ownerStop()
	w.owner.Wait()
	w.startOwner(config())
	w.Set(func() { w.Down = wasDown })
	synctest.Wait()
}

// Cut breaks all streams.
func (w *World) Cut() {
	w.mu.Lock()
	streams := w.Streams
	w.Streams = nil
	w.mu.Unlock()
	for _, s := range streams {
		s.Cut()
	}
}

// Device returns a device as the owner publishes it. The test fails if there is none.
func (w *World) Device(name string) registry.Device {
	w.T.Helper()
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, d := range w.devices {
		if d.Name == name {
			return d
		}
	}
	w.T.Fatalf("device %q is not published; there are %v", name, w.devices)
	return registry.Device{}
}

// Zwave is a stick that is published without a rule, as garage-zwave.
var Zwave = profile.Candidate{Path: "/dev/ttyACM0", Hardware: registry.Hardware{VID: "0658", PID: "0200", Port: "1-1"}}

// Noise returns n pseudo-random bytes determined by seed.
func Noise(seed uint64, n int) []byte {
	b := make([]byte, n)
	r := rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)})
	_, _ = r.Read(b)
	return b
}

// ReadExactly reads n bytes.
func ReadExactly(r io.Reader, n int) ([]byte, error) {
	b := make([]byte, n)
	_, err := io.ReadFull(r, b)
	return b, err
}

// ReadFunc adapts a function to io.Reader.
type ReadFunc func([]byte) (int, error)

// Read calls f.
func (f ReadFunc) Read(p []byte) (int, error) { return f(p) }

// ErrUnplugged is the error of a tty whose device is gone.
var ErrUnplugged = errors.New("input/output error")

// Unplug unplugs all hardware.
func (w *World) Unplug() {
	w.mu.Lock()
	w.Present = nil
	ports := w.Ports
	w.Ports = map[string]*Port{}
	w.mu.Unlock()
	for _, p := range ports {
		p.Unplug(ErrUnplugged)
	}
}

// Plug replaces the list of connected hardware with c.
func (w *World) Plug(c ...profile.Candidate) { w.Set(func() { w.Present = c }) }

// Only returns the only session. The test fails if there is not exactly one.
func (w *World) Only() device.SessionStatus {
	w.T.Helper()
	synctest.Wait()
	all := w.Publisher.Sessions()
	if len(all) != 1 {
		w.T.Fatalf("sessions = %+v, want exactly one", all)
	}
	return all[0]
}

// Published lists the published devices, as "name kind path-or-port state".
func (w *World) Published() []string {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	var all []string
	for _, d := range w.devices {
		all = append(all, fmt.Sprintf("%s %s %s%s %v", d.Name, d.Kind, d.Hardware.Path, d.Hardware.Port, d.State))
	}
	return all
}

// USB returns the discovery result for a USB tty.
func USB(path, vid, pid, serial, port string) profile.Candidate {
	return profile.Candidate{Path: path, Hardware: registry.Hardware{VID: vid, PID: pid, Serial: serial, Port: port}}
}

// Refusing is a configuration whose devices refuse a second consumer.
func Refusing() publish.Config {
	return publish.Config{Policy: profile.Policy{Rules: []profile.Rule{{
		Match: profile.Match{VID: "0658"}, Busy: profile.BusyRefuse,
	}}}}
}
