package attach_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

// lineFixture has an owner with one device, a registry, and consumers with real PTYs. The device records the line
// settings of each byte. It runs in real time, since synctest cannot wait for a PTY.
type lineFixture struct {
	t       *testing.T
	log     lockedBuffer
	rule    profile.Rule
	old     bool // omit RuleLine from the registry, like a version 0.1.0 owner
	rescan  chan struct{}
	endNode func() // stops the owner

	mu        sync.Mutex
	publisher *publish.Publisher // nil while the owner is down
	serve     func(net.Conn, identity.NodeID)
	cut       bool // the owner and the registry are unreachable
	streams   []*bridgetest.Stream
	entry     registry.Device
	watchers  map[chan struct{}]bool
	unplugged bool
	slowOpen  func()     // if set, called each time the port is opened
	port      *stickPort // the most recently opened port
	got       []line.Settings
}

func newLineFixture(t *testing.T, rule profile.Rule) *lineFixture {
	rule.Match, rule.Name, rule.Hold = profile.Match{VID: bridgetest.Zwave.Hardware.VID}, "lab", longHold
	w := &lineFixture{t: t, rule: rule, rescan: make(chan struct{}, 1), watchers: map[chan struct{}]bool{}}
	w.startOwner()
	t.Cleanup(func() {
		w.stopOwner()
		if t.Failed() {
			t.Log("\n" + w.log.String())
		}
	})
	return w
}

func (w *lineFixture) logger(node string) *slog.Logger {
	return slog.New(slog.NewTextHandler(&w.log, nil)).With("at", node)
}

// change calls f with w.mu held, and notifies the consumers.
func (w *lineFixture) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	for watcher := range w.watchers {
		signal(watcher)
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// withLock calls f with w.mu held and returns its result.
func withLock[T any](w *lineFixture, f func() T) T {
	w.mu.Lock()
	defer w.mu.Unlock()
	return f()
}

// returns builds a condition for wait.For that is met when f returns want.
func returns[T comparable](want T, f func() T) func() error {
	return func() error {
		if have := f(); have != want {
			return fmt.Errorf("got %v, want %v", have, want)
		}
		return nil
	}
}

// stickPort is a fake port that records the line settings of each byte. Every open creates a new one.
type stickPort struct {
	*bridgetest.Port
	w *lineFixture
}

func (p *stickPort) Write(b []byte) (int, error) { return p.TryWrite(b) }

func (p *stickPort) TryWrite(b []byte) (int, error) {
	if _, err := p.Queued(); err != nil {
		return 0, err
	}
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	for range b {
		p.w.got = append(p.w.got, p.Line())
	}
	return len(b), nil
}

func (w *lineFixture) ports() publish.Ports {
	return publish.Ports{
		Discover: func() ([]profile.Candidate, error) {
			if withLock(w, func() bool { return w.unplugged }) {
				return nil, nil
			}
			return []profile.Candidate{bridgetest.Zwave}, nil
		},
		Watch: func(ctx context.Context, changed func()) error {
			for changed(); ; changed() {
				select {
				case <-w.rescan:
				case <-ctx.Done():
					return nil
				}
			}
		},
		Open: func(spec publish.PortSpec) (publish.Port, error) {
			if delay := withLock(w, func() func() { return w.slowOpen }); delay != nil {
				delay()
			}

			w.mu.Lock()
			defer w.mu.Unlock()
			if w.unplugged {
				return nil, os.ErrNotExist
			}
			w.port = &stickPort{bridgetest.NewPort(), w}
			w.port.Opened(spec)
			return w.port, nil
		},
	}
}

func (w *lineFixture) startOwner() {
	published := make(chan struct{}, 1)
	p := publish.New(publish.Config{
		Policy: profile.Policy{Rules: []profile.Rule{w.rule}}, Ports: w.ports(), Logger: w.logger("owner"),
		OnDevices: func(all []registry.Device) {
			for _, d := range all {
				w.change(func() { w.entry = d })
				signal(published)
			}
		},
	})

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = p.Run(ctx) })
	wait.Receive(w.t, "the published device", published)

	w.change(func() {
		w.publisher, w.port = p, nil
		w.serve = func(conn net.Conn, from identity.NodeID) { running.Go(func() { _ = p.Serve(ctx, conn, from) }) }
	})
	w.endNode = func() {
		cancel()
		running.Wait()
	}
}

func (w *lineFixture) stopOwner() {
	w.change(func() { w.publisher = nil })
	w.endNode()
}

func (w *lineFixture) setCut(cut bool) {
	w.change(func() {
		w.cut = cut
		for _, s := range w.streams {
			s.Cut()
		}
		w.streams = nil
	})
}

func (w *lineFixture) setUnplugged(unplugged bool) {
	w.change(func() {
		if w.unplugged = unplugged; unplugged && w.port != nil {
			w.port.Unplug(bridgetest.ErrUnplugged)
		}
	})
	signal(w.rescan)
}

// consumer is a host with one PTY attachment and at most one program.
type consumer struct {
	w      *lineFixture
	id     identity.NodeID
	spec   client.AttachmentSpec
	files  *memFiles // nil if there is no keeper
	stored []byte    // attach.Memory as JSON; guarded by w.mu
	begun  int       // number of sessions opened; guarded by w.mu

	attacher *attach.Attacher
	end      func()
	app      *os.File // nil while closed
	master   int      // cached file descriptor of the PTY master
}

func (w *lineFixture) consumer(n byte, settings line.Settings, keeper bool) *consumer {
	link := filepath.Join(w.t.TempDir(), "tty")
	// Faults follow a write so closely that the default would hang the program up for a byte in doubt.
	spec := client.AttachmentSpec{Device: "lab", Line: settings, PTY: client.File{Link: link}, Hangup: client.HangupOutage}
	c := &consumer{w: w, id: identity.NodeID{n}, spec: spec, stored: []byte("{}")}
	if keeper {
		c.files = &memFiles{t: w.t, kept: map[string][]*os.File{}}
	}
	c.start()
	w.t.Cleanup(func() {
		c.end()
		c.forget()
		if keeper {
			for name := range c.files.kept {
				_ = c.files.Drop(name)
			}
		}
	})
	return c
}

func (c *consumer) config() attach.Config {
	w := c.w
	return attach.Config{
		Hold: longHold, Logger: w.logger(fmt.Sprint("consumer ", c.id[0])),
		Resolve: func(context.Context, string) (use.Target, error) {
			owner := withLock(w, func() *publish.Publisher { return w.publisher })
			inUse := owner != nil && len(owner.Sessions()) > 0 // the registry entry updates too slowly for these tests

			w.mu.Lock()
			defer w.mu.Unlock()
			if w.cut || owner == nil {
				return use.Target{}, registry.ErrNotFound
			}

			t := use.Target{Owner: bridgetest.Owner, Device: "lab", InUse: inUse}
			t.Line, _ = line.Parse(w.entry.Line)
			if !w.old {
				t.RuleLine, _ = line.Parse(w.entry.RuleLine)
			}
			return t, nil
		},
		Watch: func() (<-chan struct{}, func()) {
			watcher := make(chan struct{}, 1)
			withLock(w, func() any { w.watchers[watcher] = true; return nil })
			return watcher, func() { withLock(w, func() any { delete(w.watchers, watcher); return nil }) }
		},
		Dial: func(context.Context, identity.NodeID) (net.Conn, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			if w.cut || w.publisher == nil {
				return nil, bridgetest.ErrCut
			}

			x, y := bridgetest.NewStreams(65536)
			w.streams = append(w.streams, x)
			w.serve(y, c.id)
			return x, nil
		},
		Opened: func(string, use.Target) { withLock(w, func() int { c.begun++; return 0 }) },
		OnMemory: func(m attach.Memory) {
			w.mu.Lock()
			defer w.mu.Unlock()
			var err error
			if c.stored, err = json.Marshal(m); err != nil {
				w.t.Error(err)
			}
		},
	}
}

func (c *consumer) must(err error) {
	c.w.t.Helper()
	if err != nil {
		c.w.t.Fatal(err)
	}
}

// start starts the consumer's agent, and waits for its PTY.
func (c *consumer) start() {
	config := c.config()
	c.must(json.Unmarshal(c.stored, &config.Memory))
	if c.files != nil {
		config.Files = c.files
		c.files.nextProcess()
	}
	a := attach.New(config)
	c.attacher = a
	c.attach()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = a.Run(ctx) })
	c.end = func() {
		cancel()
		running.Wait()
	}
	c.must(a.WaitSetUp(ctx))
}

func (c *consumer) attach() {
	_, err := c.attacher.Attach(c.spec, attach.Requester{})
	c.must(err)
}

// kill simulates a crash: it stops the agent, then restores the record from before the stop. It requires a keeper.
func (c *consumer) kill() {
	wait.For(c.w.t, "the keeper has a PTY", returns(true, func() bool { // a new PTY's link appears before the keeper has the PTY
		c.files.mu.Lock()
		defer c.files.mu.Unlock()
		return len(c.files.kept) > 0
	}))
	memory := c.files.memory()
	record, err := io.ReadAll(io.NewSectionReader(memory, 0, 1<<20))
	c.must(err)
	c.end()
	_, err = memory.WriteAt(record, 0)
	c.must(err)
}

// forget closes the program's file without waiting for the agent to notice.
func (c *consumer) forget() {
	if c.app != nil {
		_ = c.app.Close()
		c.app = nil
	}
}

func (c *consumer) status() use.Status { return c.attacher.Statuses()[0] }

func (c *consumer) awaitState(want use.State) {
	c.w.t.Helper()
	wait.For(c.w.t, "state of the attachment", returns(want, func() use.State { return c.status().State }))
}

// awaitNoSession waits until the consumer's session has ended on both sides.
func (c *consumer) awaitNoSession() {
	c.w.t.Helper()
	c.awaitState(use.Ready)
	wait.For(c.w.t, "the owner has a session", returns(false, func() bool {
		for _, s := range c.w.publisher.Sessions() {
			if s.Peer == c.id {
				return true
			}
		}
		return false
	}))
}

// shown returns the PTY's settings without opening it, by finding its master among this process's file
// descriptors. It caches the descriptor, because the search briefly references every file and can delay the close
// of a slave.
func (c *consumer) shown() line.Settings {
	node, err := os.Readlink(c.spec.PTY.Link)
	if err != nil {
		return line.Settings{}
	}
	if s, ok := shownBy(c.master, node); ok {
		return s
	}
	files, err := os.ReadDir("/proc/self/fd")
	c.must(err)
	for _, f := range files {
		c.master, _ = strconv.Atoi(f.Name())
		if s, ok := shownBy(c.master, node); ok {
			return s
		}
	}
	return line.Settings{}
}

// shownBy returns the settings of a PTY, if fd is its master.
func shownBy(fd int, node string) (s line.Settings, ok bool) {
	if n, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN); err != nil || node != fmt.Sprint("/dev/pts/", n) {
		return s, false
	}
	modes, err := unix.IoctlGetTermios(fd, unix.TCGETS2)
	if err != nil {
		return s, false
	}
	return settingsOf(modes), true
}

func settingsOf(modes *unix.Termios) line.Settings {
	s := line.Settings{Baud: modes.Ospeed, DataBits: 8}
	if modes.Cflag&unix.CSTOPB != 0 {
		s.StopBits = line.StopTwo
	}
	if modes.Cflag&unix.CRTSCTS != 0 {
		s.Flow = line.FlowRTSCTS
	} else if modes.Iflag&unix.IXON != 0 {
		s.Flow = line.FlowXONXOFF
	}
	return s
}

// tcsetattr sets speed, stop bits and flow control of the application's terminal.
func (c *consumer) tcsetattr(s line.Settings) {
	editTTY(c.w.t, c.app, func(modes *unix.Termios) {
		modes.Cflag = modes.Cflag&^(unix.CBAUD|unix.CSTOPB|unix.CRTSCTS) | unix.BOTHER
		modes.Iflag, modes.Ispeed, modes.Ospeed = 0, s.Baud, s.Baud
		if s.StopBits == line.StopTwo {
			modes.Cflag |= unix.CSTOPB
		}
		switch s.Flow {
		case line.FlowRTSCTS:
			modes.Cflag |= unix.CRTSCTS
		case line.FlowXONXOFF:
			modes.Iflag = unix.IXON | unix.IXOFF
		}
	})
}

// plain returns s with the only framing that a PTY supports: 8 data bits and no parity.
func plain(s line.Settings) line.Settings {
	return cmp.Or(s, line.Default()).WithFrameOf(line.Default())
}

func (c *consumer) awaitShown(want line.Settings) {
	c.w.t.Helper()
	wait.For(c.w.t, "the PTY's settings", returns(plain(want), c.shown))
}

// awaitNoticed waits until the agent has seen the program's settings. Data written before that point may be sent
// with the old settings.
func (c *consumer) awaitNoticed(want line.Settings) {
	c.w.t.Helper()
	wait.For(c.w.t, "the settings that the agent has seen", returns(plain(want), func() line.Settings {
		if s := c.attacher.WantedLine(c.spec.Where()); !s.IsZero() {
			return plain(s)
		}
		return line.Settings{}
	}))
}

// write writes one byte, and waits until the agent has read it.
func (c *consumer) write() {
	c.w.t.Helper()
	before := c.status().Sent
	mustWrite(c.w.t, c.app, []byte{'x'})
	wait.For(c.w.t, "the agent has read the byte", returns(true, func() bool { return c.status().Sent > before }))
}

// take waits until the device has received n bytes, then returns and clears the settings recorded for each byte.
func (w *lineFixture) take(n int) []line.Settings {
	w.t.Helper()
	wait.For(w.t, "the bytes have reached the stick", returns(true, func() bool { return withLock(w, func() bool { return len(w.got) >= n }) }))
	return withLock(w, func() (got []line.Settings) {
		got, w.got = w.got, nil
		return got
	})
}

func mustParse(t *testing.T, text string) line.Settings {
	t.Helper()
	s, err := line.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}
