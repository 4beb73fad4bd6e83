package agent_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/seeds"
)

var healthyLink = meshtest.Link{Delay: 10 * time.Millisecond, Jitter: 2 * time.Millisecond}

// networkKind is a bit set of network topologies between desk and shed.
type networkKind int

const (
	direct           networkKind = 1 << iota
	throughRelay                 // a firewall blocks the direct path
	behindNATs                   // both hosts are behind symmetric NATs, so they need the relay
	throughWebSocket             // UDP is blocked, and shed accepts WebSocket connections

	withRelay  = throughRelay | behindNATs
	withUDP    = direct | withRelay
	anyNetwork = withUDP | throughWebSocket
)

const webSocketURL = "ws://shed.test/serialspan"

// faultFixture is a cluster in which the host shed publishes the device "lock", and a program on the host desk uses
// it. If cloud is set, it relays all traffic between the two.
type faultFixture struct {
	*clusterFixture
	random            *rand.Rand
	shed, desk, cloud *node
	stick             *flakyStick
	rule              func(*configs.Rule)   // changes the stick's rule at the next start; may be nil
	cloudChange       func(*configs.Config) // changes cloud's configuration at the next start; may be nil
	proxy             webSocketProxy
	app               *testProgram
}

func newFaultFixture(t *testing.T, random *rand.Rand, relayed bool) *faultFixture {
	if relayed {
		return newFaultFixtureOf(t, seeds.One(t), random, throughRelay)
	}
	return newFaultFixtureOf(t, seeds.One(t), random, direct)
}

func newFaultFixtureOf(t *testing.T, seed uint64, random *rand.Rand, network networkKind) *faultFixture {
	f := &faultFixture{clusterFixture: newSeededClusterFixture(t, healthyLink, seed), random: random, stick: &flakyStick{plugged: true}}
	f.shed = &node{name: "shed", open: f.stick.open, discover: f.stick.discover, watch: f.stick.watch, look: f.stick.look, change: func(c *configs.Config) {
		c.Devices.Rules = []configs.Rule{{Match: profile.Match{VID: "0658"}, Name: "lock", Line: "115200n81"}}
		if f.rule != nil {
			f.rule(&c.Devices.Rules[0])
		}
	}}
	f.shed.dir, f.shed.addr = t.TempDir(), f.net.Addr()
	f.desk = &node{name: "desk", join: []string{f.shed.addr.String()}, dir: t.TempDir(), addr: f.net.Addr()}

	if network&withRelay != 0 {
		f.cloud = f.start(&node{name: "cloud", change: func(c *configs.Config) {
			if c.Mesh.Relay = "on"; f.cloudChange != nil {
				f.cloudChange(c)
			}
		}})
		f.shed.join, f.desk.join = []string{f.cloud.addr.String()}, []string{f.cloud.addr.String()}
	}

	switch network {
	case throughRelay:
		f.net.CutAddrs(f.shed.addr, f.desk.addr)
	case behindNATs:
		f.shed.nat, f.desk.nat = meshtest.NAT{Kind: meshtest.Symmetric}, meshtest.NAT{Kind: meshtest.Symmetric}
	case throughWebSocket:
		f.net.CutAddrs(f.shed.addr, f.desk.addr)
		f.shed.webSocket = func() mesh.WebSocket { return mesh.WebSocket{Listener: f.proxy.listen()} }
		f.desk.join, f.desk.webSocket = []string{webSocketURL}, func() mesh.WebSocket { return mesh.WebSocket{Dial: f.proxy.dial} }
	}

	f.start(f.shed)
	f.start(f.desk)
	f.net.WaitFor(10*time.Second, "the lock at the desk", f.desk.resolves("lock"))
	return f
}

// uplink returns both ends of shed's only network link.
func (f *faultFixture) uplink() (shed, other *meshtest.Node) {
	if f.cloud != nil {
		return &meshtest.Node{Addr: f.shed.addr}, &meshtest.Node{Addr: f.cloud.addr}
	}
	return &meshtest.Node{Addr: f.shed.addr}, &meshtest.Node{Addr: f.desk.addr}
}

// restartShed restarts shed's agent. If rule is not nil, it modifies the default device rule.
func (f *faultFixture) restartShed(rule func(*configs.Rule)) {
	f.shed.stop()
	f.rule = rule
	f.start(f.shed)
}

// restartCloud restarts the relay's agent. If change is not nil, it modifies the default configuration.
func (f *faultFixture) restartCloud(change func(*configs.Config)) {
	f.cloud.stop()
	f.cloudChange = change
	f.start(f.cloud)
}

// stepClock sets a node's wall clock up to ten years ahead or back.
func (f *faultFixture) stepClock(n *node) {
	const decade = int64(10 * 365 * 24 * time.Hour)
	n.clockAhead.Store(f.random.Int64N(2*decade) - decade)
}

// statusOf returns what `serialspan status` gets from a node.
func statusOf(n *node) client.Status {
	n.AskNodes(context.Background())
	return n.Status()
}

// withHidden returns the text of all problems in a status, including those hidden by another problem.
func withHidden(s client.Status) []string {
	lines := slices.Clone(s.Problems)
	for _, p := range s.ProblemDetails {
		for _, hidden := range p.Hides {
			lines = append(lines, hidden.Summary+"; "+hidden.Next)
		}
	}
	return lines
}

// describe returns the problems of a status with their codes.
func describe(s client.Status) string {
	var lines []string
	for i, p := range s.ProblemDetails {
		lines = append(lines, string(p.Code)+": "+s.Problems[i])
	}
	return fmt.Sprintf("%q", lines)
}

// problems returns what `serialspan status` lists at a node.
func problems(n *node) []string { return statusOf(n).Problems }

// flakyStick is an echoing USB stick that can simulate hardware faults.
type flakyStick struct {
	mu      sync.Mutex
	plugged bool
	openErr error
	port    *stoppablePort
	changed func()
	stopped atomic.Bool // writes block, as after an XOFF
	hung    atomic.Bool // writes succeed, but nothing is echoed
}

// set updates the stick's state, closes any open port, and simulates a hotplug event.
func (s *flakyStick) set(plugged bool, openErr error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.plugged, s.openErr = plugged, openErr
	if s.port != nil {
		s.port.Close()
	}
	s.changed()
}

func (s *flakyStick) discover() ([]profile.Candidate, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.plugged {
		return nil, nil
	}
	return []profile.Candidate{{Path: stickPath, Hardware: registry.Hardware{VID: "0658", PID: "0200", Serial: "A1B2C3D4", Port: "1-1"}}}, nil
}

func (s *flakyStick) watch(ctx context.Context, changed func()) error {
	s.mu.Lock()
	s.changed = changed
	s.mu.Unlock()
	changed()
	<-ctx.Done()
	return nil
}

func (s *flakyStick) look(string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.openErr
}

func (s *flakyStick) open(spec publish.PortSpec) (publish.Port, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.plugged {
		return nil, fs.ErrNotExist
	}
	if s.openErr != nil {
		return nil, s.openErr
	}
	port, err := newEcho(spec)
	s.port = &stoppablePort{Port: port, stick: s}
	return s.port, err
}

type stoppablePort struct {
	publish.Port
	stick    *flakyStick
	deadline atomic.Pointer[time.Time]
	closed   atomic.Bool
}

func (p *stoppablePort) TryWrite(b []byte) (int, error) {
	if p.stick.stopped.Load() {
		return 0, nil
	}
	if p.stick.hung.Load() {
		return len(b), nil
	}
	return p.Port.TryWrite(b)
}

func (p *stoppablePort) Write(b []byte) (int, error) {
	for p.stick.stopped.Load() && !p.closed.Load() {
		if at := p.deadline.Load(); at != nil && !at.IsZero() && time.Now().After(*at) {
			return 0, os.ErrDeadlineExceeded
		}
		time.Sleep(50 * time.Millisecond)
	}
	if p.stick.hung.Load() {
		return len(b), nil
	}
	return p.Port.Write(b)
}

func (p *stoppablePort) SetWriteDeadline(t time.Time) error { p.deadline.Store(&t); return nil }
func (p *stoppablePort) Close() error                       { p.closed.Store(true); return p.Port.Close() }

// occupiedError simulates the error from opening a tty that another program is using.
type occupiedError struct{}

func (occupiedError) Error() string        { return "port " + stickPath + " is in use by gpsd (pid 812)" }
func (occupiedError) Is(target error) bool { return target.Error() == "another program is using it" }

// programStyle is how a program behaves when it does not get its device.
type programStyle struct {
	name     string
	options  use.Options
	hold     time.Duration // how long to wait for the first session
	patience time.Duration // reopen the device after this long without a response; 0 disables the timeout
}

var programStyles = []programStyle{
	{name: "program on a PTY", options: use.Options{Kind: "pty"}},
	{name: "program on a PTY with a timeout", options: use.Options{Kind: "pty"}, patience: 6 * time.Second},
	{name: "Go program", options: use.Options{Kind: "port", FailFast: true}},
	{name: "pod", options: use.Options{Kind: "pty", Claim: "home/zwave"}, hold: session.ClaimHold},
}

// testProgram writes to the device five times a second, and reopens it whenever the session ends. It records when
// it last received data, so that the test does not rely on the agent's own view.
type testProgram struct {
	programStyle
	heard atomic.Int64 // time of the last received data, in Unix nanoseconds
	size  atomic.Int64 // bytes per write
	stop  func()
}

func (f *faultFixture) run(at *node, user int, style programStyle, take session.Take) *testProgram {
	p := &testProgram{programStyle: style}
	p.size.Store(8)
	p.heard.Store(time.Now().UnixNano())
	config := at.ProgramUses(user, "lock")
	config.Hold, config.Window = max(style.hold, session.DefaultHold), session.DefaultWindow
	pause := time.Duration(200+f.random.IntN(7000)) * time.Millisecond

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	p.stop = func() { cancel(); running.Wait() }
	f.t.Cleanup(p.stop)
	running.Go(func() {
		memory := use.NewMemory(take)
		for ctx.Err() == nil {
			p.useOnce(ctx, &config, memory)
			select {
			case <-time.After(pause):
			case <-ctx.Done():
			}
		}
	})
	return p
}

func (p *testProgram) useOnce(ctx context.Context, config *use.Config, memory *use.Memory) {
	var workers sync.WaitGroup
	defer workers.Wait()
	options, ended, began := p.options, make(chan struct{}), time.Now()
	options.Device = "lock"
	u := use.New(config, slog.New(slog.DiscardHandler), p, memory, options)
	u.Start(ctx, &workers, func(error) { close(ended) })

	workers.Go(func() {
		for !options.ReadOnly && u.Send(bytes.Repeat([]byte{'x'}, int(p.size.Load()))) == nil {
			time.Sleep(200 * time.Millisecond)
		}
	})

	for {
		select {
		case <-ended:
			return
		case <-time.After(time.Second):
			if p.patience > 0 && min(p.silence(), time.Since(began)) > p.patience {
				u.Cancel(use.ErrLocalClosed)
			}
		}
	}
}

// silence returns the time since the program last received data.
func (p *testProgram) silence() time.Duration { return time.Since(time.Unix(0, p.heard.Load())) }

func (p *testProgram) Write(b []byte) (int, error) {
	p.heard.Store(time.Now().UnixNano())
	return len(b), nil
}

func (p *testProgram) TryWrite(b []byte) (int, error)         { return p.Write(b) }
func (p *testProgram) SetWriteDeadline(time.Time) error       { return nil }
func (p *testProgram) Apply(context.Context, session.Control) {}
func (p *testProgram) Purge(uint64)                           {}

var errNoPermission = errors.New("open port: permission denied")
