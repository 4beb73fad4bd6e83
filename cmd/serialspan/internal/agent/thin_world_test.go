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

// thinPath says how the shed reaches the desk.
type thinPath string

const (
	thinDirect    thinPath = "direct"
	thinRelayed   thinPath = "relayed"
	thinWebSocket thinPath = "websocket" // to the relay
)

// thinScene is a line, and what is sent on it.
type thinScene struct {
	path      thinPath
	rate      int // bit/s; 0: no limit
	queue     time.Duration
	roundTrip time.Duration
	loss      float64
	isPoliced bool
	metered   bool
	maxStale  time.Duration

	piece    int           // bytes that are written at once
	every    time.Duration // between pieces; 0: pieceEvery
	toDevice bool          // the program sends, and not the device
}

// pieceEvery is how often a USB adapter passes bytes on.
const pieceEvery = 16 * time.Millisecond

func (s thinScene) String() string {
	return fmt.Sprintf("%s, %d kbit/s, queue %v, round trip %v, loss %.0f %%, payload %.1f kbit/s, to the device %v",
		s.path, s.rate/1000, s.queue, s.roundTrip, 100*s.loss, s.payload()/1000, s.toDevice)
}

// payload is in bit/s.
func (s thinScene) payload() float64 {
	return float64(s.piece) * 8 / cmp.Or(s.every, pieceEvery).Seconds()
}

// thinWorld has a device called meter at the shed, which is behind a line, and a program at the desk
// that has it open.
type thinWorld struct {
	*house
	scene             thinScene
	line              meshtest.Line
	shed, desk, cloud *node
	device            *talker
	program           *client.Port
}

// newThinWorld returns when the session runs. The line has only its round trip until throttle.
func newThinWorld(t *testing.T, s thinScene, seed uint64) *thinWorld {
	w := &thinWorld{house: newSeededHouse(t, meshtest.Link{Delay: time.Millisecond}, seed), scene: s}
	w.device = &talker{heard: newArrivals()}
	var proxy lawProxy
	w.cloud = w.start(&node{name: "cloud", webSocket: func() mesh.WebSocket { return mesh.WebSocket{Listener: proxy.listen()} },
		change: func(c *configs.Config) { c.Mesh.Relay = "on" }})
	seedAddress := []string{w.cloud.addr.String()}
	w.desk = w.start(&node{name: "desk", join: seedAddress})
	w.shed = &node{name: "shed", join: seedAddress, dir: t.TempDir(), addr: w.net.Addr(), open: w.device.open, change: func(c *configs.Config) {
		c.Mesh.Metered = s.metered
		c.Devices.Rules = []configs.Rule{{Match: profile.Match{Path: stickPath}, Name: "meter", MaxStale: configs.Age(s.maxStale)}}
	}}
	w.line = w.net.Line(w.shed.addr)
	w.line.Set(meshtest.Shape{Delay: s.roundTrip / 2})
	if s.path != thinDirect {
		w.net.CutAddrs(w.shed.addr, w.desk.addr)
	}
	if s.path == thinWebSocket {
		w.net.CutAddrs(w.shed.addr, w.cloud.addr)
		w.shed.join, w.shed.webSocket = []string{lawURL}, func() mesh.WebSocket { return mesh.WebSocket{Dial: w.dialer(&proxy)} }
	}
	w.start(w.shed)
	for began := time.Now(); !w.desk.resolves("meter")(); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > 2*time.Minute {
			t.Fatalf("%v: the desk does not find the meter", s)
		}
	}
	time.Sleep(5*time.Second + 5*s.roundTrip) // the members exchange what they know
	w.open()
	time.Sleep(3*time.Second + 2*s.roundTrip)
	return w
}

// open makes the program open the device.
func (w *thinWorld) open() {
	var err error
	uses := w.desk.ProgramUses(1000, "meter")
	if w.program, err = client.New(client.Config{Sessions: &uses}).OpenPort(context.Background(), "meter", client.PortOptions{}); err != nil {
		w.t.Fatalf("%v: %v", w.scene, err)
	}
	program := w.program
	w.t.Cleanup(func() { program.Close() })
}

// dialer connects the shed with the cloud's listener across the line.
func (w *thinWorld) dialer(proxy *lawProxy) func(context.Context, string, string) (net.Conn, error) {
	return func(context.Context, string, string) (net.Conn, error) {
		proxy.mu.Lock()
		l := proxy.listener
		proxy.mu.Unlock()
		near, far := w.line.TCP()
		select {
		case l.conns <- far:
			return near, nil
		case <-l.closed:
			near.Close()
			return nil, net.ErrClosed
		}
	}
}

// throttle gives the line the scene's rate, queue and loss.
func (w *thinWorld) throttle() {
	s := w.scene
	w.line.Set(meshtest.Shape{Rate: s.rate, Queue: s.queue, Delay: s.roundTrip / 2, Loss: s.loss, IsPoliced: s.isPoliced})
}

// talker is a serial port whose device sends what the test says, and notes what it gets.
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

// Write makes the device send.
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

// A piece begins with its number and the time at which it was due, in ms.
const pieceHeader = 8

// arrivals notes how late pieces arrive.
type arrivals struct {
	mu      sync.Mutex
	began   time.Time
	size    int
	partial []byte
	pieces  []arrival
	err     error // that ended the program's reads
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

// delays returns the sorted delays of the pieces that were due in a time and have arrived.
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

// count returns how many pieces have arrived, and whether none is missing among them.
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

// isInOrder reports whether no piece has arrived twice or after a later one.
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

// stream sends the scene's pieces for a time, on a goroutine of its own. It returns what the other end gets.
func (w *thinWorld) stream(lasts time.Duration) *arrivals {
	got, to := newArrivals(), io.Writer(w.device)
	if w.scene.toDevice {
		got, to = w.device.heard, w.program
	}
	got.mu.Lock()
	got.began, got.size = time.Now(), w.scene.piece
	got.mu.Unlock()
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	w.t.Cleanup(func() { stop(); w.program.Close(); running.Wait() })
	running.Go(func() {
		_, err := io.Copy(got, w.program)
		got.mu.Lock()
		defer got.mu.Unlock()
		got.err = fmt.Errorf("the program's read has ended after %v: %v", time.Since(got.began), err)
	})
	running.Go(func() {
		piece, every := make([]byte, w.scene.piece), cmp.Or(w.scene.every, pieceEvery)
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
