package agent_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// thinPath is the kind of path between shed and desk.
type thinPath string

const (
	thinDirect    thinPath = "direct"
	thinRelayed   thinPath = "relayed"
	thinWebSocket thinPath = "websocket" // through a WebSocket to the relay
)

// bandwidthSpec describes a low-bandwidth link and the traffic to send over it.
type bandwidthSpec struct {
	path      thinPath
	rate      int // in bit/s; 0 means unlimited
	queue     time.Duration
	roundTrip time.Duration
	loss      float64
	isPoliced bool
	metered   bool
	maxStale  time.Duration

	piece    int           // bytes per write
	every    time.Duration // interval between writes; defaults to pieceEvery
	toDevice bool          // send from the program instead of from the device
}

// pieceEvery is the interval at which a typical USB adapter delivers received data.
const pieceEvery = 16 * time.Millisecond

func (s bandwidthSpec) String() string {
	return fmt.Sprintf("%s, %d kbit/s, queue %v, round trip %v, loss %.0f %%, payload %.1f kbit/s, to the device %v",
		s.path, s.rate/1000, s.queue, s.roundTrip, 100*s.loss, s.payload()/1000, s.toDevice)
}

// payload returns the data rate in bit/s.
func (s bandwidthSpec) payload() float64 {
	return float64(s.piece) * 8 / cmp.Or(s.every, pieceEvery).Seconds()
}

// bandwidthFixture is a cluster in which shed publishes the device "meter" over a link that can be throttled, and a
// program on desk has it open.
type bandwidthFixture struct {
	*clusterFixture
	spec              bandwidthSpec
	line              meshtest.Line
	shed, desk, cloud *node
	device            *talker
	program           *client.Port
}

// newBandwidthFixture starts the cluster and opens the device. The link only adds latency until throttle is called.
func newBandwidthFixture(t *testing.T, s bandwidthSpec, seed uint64) *bandwidthFixture {
	f := &bandwidthFixture{clusterFixture: newSeededClusterFixture(t, meshtest.Link{Delay: time.Millisecond}, seed), spec: s}
	f.device = &talker{heard: newArrivals()}
	var proxy webSocketProxy
	f.cloud = f.start(&node{name: "cloud", webSocket: func() mesh.WebSocket { return mesh.WebSocket{Listener: proxy.listen()} },
		change: func(c *configs.Config) { c.Mesh.Relay = "on" }})
	seedAddress := []string{f.cloud.addr.String()}
	f.desk = f.start(&node{name: "desk", join: seedAddress})
	f.shed = &node{name: "shed", join: seedAddress, dir: t.TempDir(), addr: f.net.Addr(), open: f.device.open, change: func(c *configs.Config) {
		c.Mesh.Metered = s.metered
		c.Devices.Rules = []configs.Rule{{Match: profile.Match{Path: stickPath}, Name: "meter", MaxStale: configs.Age(s.maxStale)}}
	}}

	f.line = f.net.Line(f.shed.addr)
	f.line.Set(meshtest.Shape{Delay: s.roundTrip / 2})
	if s.path != thinDirect {
		f.net.CutAddrs(f.shed.addr, f.desk.addr)
	}
	if s.path == thinWebSocket {
		f.net.CutAddrs(f.shed.addr, f.cloud.addr)
		f.shed.join, f.shed.webSocket = []string{webSocketURL}, func() mesh.WebSocket { return mesh.WebSocket{Dial: f.dialer(&proxy)} }
	}

	f.start(f.shed)
	for began := time.Now(); !f.desk.resolves("meter")(); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > 2*time.Minute {
			t.Fatalf("%v: the desk does not find the meter", s)
		}
	}

	time.Sleep(5*time.Second + 5*s.roundTrip) // let the initial sync finish
	f.open()
	time.Sleep(3*time.Second + 2*s.roundTrip)
	return f
}

// open makes the program open the device.
func (f *bandwidthFixture) open() {
	var err error
	uses := f.desk.ProgramUses(1000, "meter")
	if f.program, err = client.New(client.Config{Sessions: &uses}).OpenPort(context.Background(), "meter", client.PortOptions{}); err != nil {
		f.t.Fatalf("%v: open the meter: %v", f.spec, err)
	}
	program := f.program
	f.t.Cleanup(func() { program.Close() })
}

// dialer returns a dial function that connects to cloud's listener over the simulated link.
func (f *bandwidthFixture) dialer(proxy *webSocketProxy) func(context.Context, string, string) (net.Conn, error) {
	return func(context.Context, string, string) (net.Conn, error) {
		proxy.mu.Lock()
		l := proxy.listener
		proxy.mu.Unlock()
		near, far := f.line.TCP()
		select {
		case l.conns <- far:
			return near, nil
		case <-l.closed:
			near.Close()
			return nil, net.ErrClosed
		}
	}
}

// throttle applies the configured bandwidth, queue and loss to the link.
func (f *bandwidthFixture) throttle() {
	s := f.spec
	f.line.Set(meshtest.Shape{Rate: s.rate, Queue: s.queue, Delay: s.roundTrip / 2, Loss: s.loss, IsPoliced: s.isPoliced})
}

// talker is a simulated device that sends data supplied by the test, and records the data that it receives.
type talker struct {
	*echo
	heard *arrivals
}

func (d *talker) open(spec publish.PortSpec) (publish.Port, error) {
	port, err := newEcho(spec)
	if err != nil {
		return nil, err
	}
	d.heard.mu.Lock()
	defer d.heard.mu.Unlock()
	d.echo = port.(*echo)
	return talkerPort{d.echo, d.heard}, nil
}

// Write sends p as output from the device.
func (d *talker) Write(p []byte) (int, error) {
	d.heard.mu.Lock()
	port := d.echo
	d.heard.mu.Unlock()
	return port.Write(p)
}

type talkerPort struct {
	*echo
	heard *arrivals
}

func (p talkerPort) TryWrite(b []byte) (int, error) { return p.heard.Write(b) }
func (p talkerPort) Write(b []byte) (int, error)    { return p.heard.Write(b) }

// pieceHeader is the size of the header on each write: a sequence number, and the scheduled send time in
// milliseconds.
const pieceHeader = 8

// arrivals records the delay of each piece of test data that it receives.
type arrivals struct {
	mu      sync.Mutex
	began   time.Time
	size    int
	partial []byte
	pieces  []arrival
	err     error // the error that ended the program's reads
}

type arrival struct {
	number     int
	due, delay time.Duration
}

func newArrivals() *arrivals { return &arrivals{size: pieceHeader} }

func (a *arrivals) Write(p []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for a.partial = append(a.partial, p...); len(a.partial) >= a.size; a.partial = a.partial[a.size:] {
		due := time.Duration(binary.BigEndian.Uint32(a.partial[4:])) * time.Millisecond
		a.pieces = append(a.pieces, arrival{int(binary.BigEndian.Uint32(a.partial)), due, time.Since(a.began) - due})
	}
	return len(p), nil
}

// delays returns the sorted delays of the received pieces that were scheduled in [from, until).
func (a *arrivals) delays(from, until time.Duration) (all []time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, p := range a.pieces {
		if p.due >= from && p.due < until {
			all = append(all, p.delay)
		}
	}
	slices.Sort(all)
	return all
}

// count returns the number of pieces received, and whether their sequence numbers are contiguous.
func (a *arrivals) count() (n int, isWhole bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, p := range a.pieces {
		if p.number != i {
			return len(a.pieces), false
		}
	}
	return len(a.pieces), true
}

// isInOrder reports whether the pieces arrived in order and without duplicates.
func (a *arrivals) isInOrder() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := 1; i < len(a.pieces); i++ {
		if a.pieces[i].number <= a.pieces[i-1].number {
			return false
		}
	}
	return true
}

// stream sends test data in the background for the given duration, and returns the receiver's record of it.
func (f *bandwidthFixture) stream(lasts time.Duration) *arrivals {
	got, to := newArrivals(), io.Writer(f.device)
	if f.spec.toDevice {
		got, to = f.device.heard, f.program
	}
	got.mu.Lock()
	got.began, got.size = time.Now(), f.spec.piece
	got.mu.Unlock()

	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	f.t.Cleanup(func() { stop(); f.program.Close(); running.Wait() })
	running.Go(func() {
		_, err := io.Copy(got, f.program)
		got.mu.Lock()
		defer got.mu.Unlock()
		got.err = fmt.Errorf("the program's read has ended after %v: %v", time.Since(got.began), err)
	})

	running.Go(func() {
		piece, every := make([]byte, f.spec.piece), cmp.Or(f.spec.every, pieceEvery)
		for n := 0; time.Duration(n)*every < lasts && ctx.Err() == nil; n++ {
			due := time.Duration(n) * every
			time.Sleep(due - time.Since(got.began))
			binary.BigEndian.PutUint32(piece, uint32(n))
			binary.BigEndian.PutUint32(piece[4:], uint32(due.Milliseconds()))
			if _, err := to.Write(piece); err != nil {
				return
			}
		}
	})
	return got
}

// hungUp returns why the program was hung up, nil if it was not.
func (a *arrivals) hungUp() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.err
}
