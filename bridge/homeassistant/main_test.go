package homeassistant_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture has an owner with one device, and a server that offers the device to Home Assistant.
type fixture struct {
	*bridgetest.Fixture
	server  *homeassistant.Server
	changes chan struct{}
	conns   chan net.Conn // incoming connections; sending nil makes Accept fail once

	mu     sync.Mutex
	seen   homeassistant.DeviceState
	resets []string
	path   string // the device's path in the registry
}

// newFixture starts a server that offers one device of the given kind.
func newFixture(t *testing.T, config publish.Config, kind string) *fixture {
	h := &fixture{
		Fixture: bridgetest.NewFixture(t, config, bridgetest.Zwave), changes: make(chan struct{}, 1), conns: make(chan net.Conn),
		seen: homeassistant.DeviceState{Connected: true, Link: homeassistant.Direct, RoundTrip: 1234 * time.Microsecond},
	}

	uses := h.Uses(7, 5*time.Second)
	resolve := uses.Resolve
	uses.Resolve = func(ctx context.Context, query string) (use.Target, error) {
		target, err := resolve(ctx, query)
		h.mu.Lock()
		defer h.mu.Unlock()
		target.Kind, target.Stick.Path = kind, h.path
		return target, err
	}

	h.server = homeassistant.New(homeassistant.Config{
		Use: uses,
		State: func(string) homeassistant.DeviceState {
			h.mu.Lock()
			defer h.mu.Unlock()
			return h.seen
		},
		Watch: func() (<-chan struct{}, func()) { return h.changes, func() {} },
		Reset: func(_ context.Context, device, recipe string) error {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.resets = append(h.resets, device+" "+recipe)
			return nil
		},
		Listen: func(context.Context, string) (net.Listener, error) {
			return &listener{conns: h.conns, closed: make(chan struct{})}, nil
		},
		Version: "0.0.0", Logger: h.Logger("server"),
	})

	stick := registry.Device{Name: "garage-zwave", Kind: kind, Line: "115200n81", Capabilities: []string{session.CapabilityModem, "reset:run"}}
	h.server.Set([]homeassistant.Offer{{Device: "garage-zwave", Assist: session.AssistStick, Identity: homeassistant.IdentityOf("", stick), Stick: stick}})
	h.Running.Go(func() {
		if err := h.server.Run(h.Ctx); err != nil {
			t.Error(err)
		}
	})
	synctest.Wait()
	return h
}

// setState changes the device's state.
func (h *fixture) setState(seen homeassistant.DeviceState) {
	h.mu.Lock()
	h.seen = seen
	h.mu.Unlock()
	h.changes <- struct{}{}
	synctest.Wait()
}

// listener is an in-memory net.Listener.
type listener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (d *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-d.conns:
		if conn == nil {
			return nil, syscall.EMFILE
		}
		return conn, nil
	case <-d.closed:
		return nil, net.ErrClosed
	}
}

func (d *listener) Close() error {
	d.once.Do(func() { close(d.closed) })
	return nil
}

func (d *listener) Addr() net.Addr { return &net.TCPAddr{} }

// testClient is an unencrypted client of the API.
type testClient struct {
	t    *testing.T
	conn *bridgetest.Stream
}

// connect connects a client and sends a hello with the given name.
func (h *fixture) connect(name string) *testClient {
	a, b := bridgetest.NewStreams(1 << 20)
	h.conns <- b
	g := &testClient{h.T, a}
	g.send(1, append([]byte{0x0a, byte(len(name))}, name...))
	g.receive(2)
	return g
}

func (g *testClient) send(number int, body []byte) {
	g.t.Helper()
	out := binary.AppendUvarint([]byte{0}, uint64(len(body)))
	out = append(binary.AppendUvarint(out, uint64(number)), body...)
	if _, err := g.conn.Write(out); err != nil {
		g.t.Fatal(err)
	}
	synctest.Wait()
}

// receive checks that the next message has the given type, and returns its body.
func (g *testClient) receive(number uint64) []byte {
	g.t.Helper()
	_ = g.conn.SetReadDeadline(time.Now().Add(20 * time.Second))
	r := oneByOne{g.conn}
	if first, err := r.ReadByte(); err != nil || first != 0 {
		g.t.Fatalf("first byte of message %d = %x, %v, want 0", number, first, err)
	}
	length, _ := binary.ReadUvarint(r)
	have, err := binary.ReadUvarint(r)
	body := make([]byte, length)
	if _, e := io.ReadFull(r, body); err != nil || e != nil || have != number {
		g.t.Fatalf("got message %d with body %x (errors %v, %v), want message %d", have, body, err, e, number)
	}
	return body
}

// isClosed reports whether the server has closed the connection, perhaps after further messages.
func (g *testClient) isClosed() bool {
	_ = g.conn.SetReadDeadline(time.Now().Add(time.Second))
	_, err := io.Copy(io.Discard, g.conn)
	return err == nil
}

type oneByOne struct{ io.Reader }

func (r oneByOne) ReadByte() (byte, error) {
	one := []byte{0}
	_, err := io.ReadFull(r.Reader, one)
	return one[0], err
}

// stick simulates a Z-Wave stick, which acknowledges each frame and responds to home ID requests. frames returns
// what it has received.
func (h *fixture) stick() (frames func() []string) {
	port := h.Port(bridgetest.Zwave.Path)
	var mu sync.Mutex
	var seen []string
	h.Running.Go(func() {
		buf := make([]byte, 4096)
		for {
			n, err := port.ToDevice.Read(buf)
			if err != nil {
				return
			}
			mu.Lock()
			seen = append(seen, string(buf[:n]))
			mu.Unlock()
			if bytes.HasPrefix(buf[:n], []byte(askHome)) {
				_, _ = port.FromDevice.Write([]byte(ack + home))
			} else if buf[0] == 1 {
				_, _ = port.FromDevice.Write([]byte(ack))
			}
		}
	})

	return func() []string {
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(seen)
	}
}

// opened is the response to a successful open.
const opened = "\x08\x00\x10\x00\x18\x00"

// Frames of the Z-Wave Serial API.
const (
	askHome   = "\x01\x03\x00\x20\xdc"
	home      = "\x01\x08\x01\x20\xc0\xff\xee\x01\x01\x07"
	softReset = "\x01\x03\x00\x08\xf4"
	ack       = "\x06"
)

// isShown reports whether the client sees a Z-Wave proxy.
func (g *testClient) isShown() bool {
	g.t.Helper()
	g.send(9, nil)
	return strings.Contains(string(g.receive(10)), "\xb8\x01\x01\xc0\x01") // fields 23 and 24
}
