package agent_test

import (
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/scope"
)

// stick is an in-memory USB stick that can be moved between nodes. It sends a 32-bit counter every 2 ms, and
// records the 32-bit words that it receives.
type stick struct {
	usb  registry.Hardware
	path string // tty path

	mu      sync.Mutex
	changed *sync.Cond
	at      string // name of the node that has the stick; empty if unplugged
	plugs   int
	told    map[string]func() // hotplug callbacks, by node name
	port    *stickPort        // the open port, if any
	next    uint32            // next counter value to send
	got     []uint32
	partial []byte
}

func newStick() *stick {
	s := &stick{usb: stickUSB, path: stickPath, told: map[string]func(){}}
	s.changed = sync.NewCond(&s.mu)
	return s
}

var stickUSB = registry.Hardware{VID: "0403", PID: "6001", Serial: "A53X7K", Port: "1-1"}

// plug moves the stick to the named node, or unplugs it if the name is empty. The old and new nodes get a hotplug
// event.
func (s *stick) plug(node string) {
	s.mu.Lock()
	before := s.at
	s.at = node
	s.plugs++
	if s.port != nil {
		s.port.gone = true
		s.port = nil
	}
	s.changed.Broadcast()
	for _, n := range []string{before, node} {
		if told := s.told[n]; told != nil {
			defer told()
		}
	}
	s.mu.Unlock()
}

// run sends counter values until ctx ends. They are discarded while the port is not open.
func (s *stick) run(ctx context.Context) {
	for tick := time.NewTicker(2 * time.Millisecond); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			tick.Stop()
			return
		}
		s.mu.Lock()
		if s.at != "" {
			if s.port != nil {
				s.port.buf = binary.BigEndian.AppendUint32(s.port.buf, s.next)
				s.changed.Broadcast()
			}
			s.next++
		}
		s.mu.Unlock()
	}
}

// node returns a node that publishes the stick whenever it is plugged in there.
func (s *stick) node(name string, join []string) *node {
	return &node{
		name: name, join: join,
		change: func(c *configs.Config) {
			c.Devices.Rules = []configs.Rule{{Match: profile.Match{VID: stickUSB.VID}, Name: "stick", Line: "57600e71"}}
		},
		discover: func() ([]profile.Candidate, error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.at != name {
				return nil, nil
			}
			return []profile.Candidate{{Path: s.path, Hardware: s.usb}}, nil
		},
		watch: func(ctx context.Context, changed func()) error {
			s.mu.Lock()
			s.told[name] = changed
			s.mu.Unlock()
			changed()
			<-ctx.Done()
			return nil
		},
		open: func(spec publish.PortSpec) (publish.Port, error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.at != name || spec.Path != s.path {
				return nil, fs.ErrNotExist
			}
			s.partial = nil
			s.port = &stickPort{stick: s, line: spec.Line}
			return s.port, nil
		},
	}
}

// stickPort is an open port of a stick.
type stickPort struct {
	stick  *stick
	line   line.Settings
	buf    []byte
	gone   bool
	closed bool
}

var errUnplugged = errors.New("input/output error")

func (p *stickPort) Read(b []byte) (int, error) {
	s := p.stick
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(p.buf) == 0 && !p.gone && !p.closed {
		s.changed.Wait()
	}
	switch {
	case p.closed:
		return 0, os.ErrClosed
	case len(p.buf) == 0:
		return 0, errUnplugged
	}
	n := copy(b, p.buf)
	p.buf = p.buf[n:]
	return n, nil
}

func (p *stickPort) TryWrite(b []byte) (int, error) {
	s := p.stick
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.gone || p.closed {
		return 0, errUnplugged
	}
	for s.partial = append(s.partial, b...); len(s.partial) >= 4; s.partial = s.partial[4:] {
		s.got = append(s.got, binary.BigEndian.Uint32(s.partial))
	}
	return len(b), nil
}

func (p *stickPort) Write(b []byte) (int, error)      { return p.TryWrite(b) }
func (p *stickPort) SetWriteDeadline(time.Time) error { return nil }
func (p *stickPort) Drain(context.Context) error      { return nil }
func (p *stickPort) PurgeOutput() error               { return nil }

func (p *stickPort) SetLine(l line.Settings) error {
	p.stick.mu.Lock()
	defer p.stick.mu.Unlock()
	p.line = l
	return nil
}

func (p *stickPort) Line() line.Settings {
	p.stick.mu.Lock()
	defer p.stick.mu.Unlock()
	return p.line
}

func (p *stickPort) PurgeInput() error {
	p.stick.mu.Lock()
	defer p.stick.mu.Unlock()
	p.buf = nil
	return nil
}

func (p *stickPort) Close() error {
	p.stick.mu.Lock()
	defer p.stick.mu.Unlock()
	p.closed = true
	p.stick.changed.Broadcast()
	return nil
}

// holes returns the inclusive ranges that are missing from a sequence of counter values. ok is false if a value is
// duplicated or out of order.
func holes(words []uint32) (missing [][2]uint32, ok bool) {
	for i := 1; i < len(words); i++ {
		switch before, now := words[i-1], words[i]; {
		case now <= before:
			return missing, false
		case now > before+1:
			missing = append(missing, [2]uint32{before + 1, now - 1})
		}
	}
	return missing, true
}

// TestStickMoves moves a stick to a different node while data flows in both directions. The program must see one
// gap in each direction, no duplicates, and an accurate count of lost bytes. The test also measures the time from
// plugging in to the first data.
func TestStickMoves(t *testing.T) {
	var data []time.Duration
	for i := range 5 {
		if !scope.HasCase(t, i == 0) {
			continue
		}
		synctest.Test(t, func(t *testing.T) { data = append(data, stickMoves(t, i)) })
	}
	slices.Sort(data)
	t.Logf("from the plug to data: median %v, most %v", data[len(data)/2], data[len(data)-1])
	if most := data[len(data)-1]; most > time.Second {
		t.Errorf("the first data arrived after %v, want at most 1s", most)
	}
}

func TestStickMovesAtFullSize(t *testing.T) { TestStickMoves(t) }

func stickMoves(t *testing.T, round int) time.Duration {
	f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond, Jitter: 2 * time.Millisecond})
	s := newStick()
	s.at = "attic"
	attic := f.start(s.node("attic", nil))
	through := []string{attic.addr.String()}
	cellar := f.start(s.node("cellar", through))
	consumer := f.start(&node{name: "consumer", join: through})
	f.net.WaitFor(5*time.Second, "the stick at the consumer", consumer.resolves("stick"))
	f.net.WaitFor(5*time.Second, "all to know each other", func() bool { return cellar.Status().Members == 3 && consumer.Status().Members == 3 })
	stream, err := consumer.use(context.Background(), "stick")
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s.run(ctx) })
	running.Go(func() { // the program's writer
		for n := uint32(0); ; n++ {
			if _, err := stream.Write(binary.BigEndian.AppendUint32(nil, n)); err != nil {
				return
			}
			time.Sleep(3 * time.Millisecond)
		}
	})

	var mu sync.Mutex
	var have []uint32
	var when []time.Time
	running.Go(func() { // the program's reader
		var partial []byte
		for buf := make([]byte, 4096); ; {
			n, err := stream.Read(buf)
			partial = append(partial, buf[:n]...)
			mu.Lock()
			for ; len(partial) >= 4; partial = partial[4:] {
				have, when = append(have, binary.BigEndian.Uint32(partial)), append(when, time.Now())
			}
			mu.Unlock()
			if err != nil {
				return
			}
		}
	})

	time.Sleep(time.Second + time.Millisecond) // unplug between two words, since one sent at the same instant could be lost
	s.mu.Lock()
	sent := s.next // number of words sent before the unplug
	s.mu.Unlock()
	s.plug("")
	time.Sleep(time.Duration(100+round*600) * time.Millisecond)
	plugged := time.Now()
	s.plug("cellar")
	time.Sleep(2 * time.Second)

	seen := stream.Status()
	cancel()
	_ = stream.Close()
	running.Wait()

	if seen.Owner != cellar.Status().ID || seen.Line.String() != "57600e71" {
		t.Errorf("the session is with %v at %v, want cellar at 57600e71", seen.Owner, seen.Line)
	}

	from, inOrder := holes(have)
	if len(from) != 1 || !inOrder || from[0][0] != sent {
		t.Errorf("data from the stick: gaps %v, in order %v; want one gap starting at %d, in order", from, inOrder, sent)
	}

	s.mu.Lock() // the last writes may still be in flight
	got := slices.Clone(s.got)
	s.mu.Unlock()
	to, inOrder := holes(got)
	if len(to) != 1 || !inOrder || got[0] != 0 {
		t.Fatalf("data to the stick: gaps %v, in order %v; want one gap, in order from word 0", to, inOrder)
	}

	// The status must count a gap in each direction. Lost is an upper bound for the bytes that did not reach the
	// stick.
	missing := 4 * uint64(to[0][1]-to[0][0]+1)
	if seen.Gaps < 2 || seen.Lost < missing || seen.Lost > missing+256 {
		t.Errorf("%d bytes to the stick are missing; the status says %d gaps of %d bytes", missing, seen.Gaps, seen.Lost)
	}
	if all := attic.Devices(); slices.ContainsFunc(all, func(d client.Device) bool { return d.Node == "attic" }) {
		t.Errorf("the old owner still lists the stick: %+v", all)
	}

	first := slices.IndexFunc(have, func(n uint32) bool { return n >= sent })
	if first < 0 {
		t.Fatal("no data after the move")
	}
	return when[first].Sub(plugged)
}
