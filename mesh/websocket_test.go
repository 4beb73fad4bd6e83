package mesh_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/wait"
)

const hubURL = "ws://hub.test/serialspan"

// proxy is an in-memory reverse proxy, which also provides the listener for the hub behind it. It closes a
// connection after 60 s of silence in either direction.
type proxy struct {
	accepted chan net.Conn

	mu    sync.Mutex
	down  chan struct{} // closed when the listener is closed
	dials int
	open  map[net.Conn]bool // if false, the proxy silently discards the connection's data
}

type proxyListener struct {
	*proxy
	closed chan struct{}
	close  func()
}

func (l proxyListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.accepted:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}
func (l proxyListener) Close() error   { l.close(); return nil }
func (l proxyListener) Addr() net.Addr { return &net.TCPAddr{} }

func (p *proxy) listen() net.Listener {
	closed := make(chan struct{})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.down = closed
	return proxyListener{p, closed, sync.OnceFunc(func() { close(closed) })}
}

func (p *proxy) dial(context.Context, string, string) (net.Conn, error) {
	p.mu.Lock()
	p.dials++
	down := p.down
	p.mu.Unlock()

	client, front := net.Pipe()
	back, server := net.Pipe()
	select {
	case p.accepted <- server:
	case <-down:
		return nil, errors.New("connection refused")
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.open[front] = true

	pass := func(to, from net.Conn) {
		for buf := make([]byte, 32<<10); ; {
			_ = from.SetReadDeadline(time.Now().Add(time.Minute))
			n, err := from.Read(buf)
			p.mu.Lock()
			passes := p.open[front]
			if err != nil {
				delete(p.open, front)
			}
			p.mu.Unlock()
			if err != nil {
				_, _ = to.Close(), from.Close()
				return
			}
			if passes {
				time.Sleep(time.Millisecond)
				_, _ = to.Write(buf[:n])
			}
		}
	}

	go pass(front, back)
	go pass(back, front)
	return client, nil
}

func (p *proxy) counts() (dials, open int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.dials, len(p.open)
}

func (p *proxy) isIdle() bool { _, open := p.counts(); return open == 0 }

// each calls f for every open connection, with the lock held.
func (p *proxy) each(f func(net.Conn)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for conn := range p.open {
		f(conn)
	}
}

// webSocketFixture has a hub that accepts WebSockets, and a server that reaches the hub over UDP.
type webSocketFixture struct {
	*meshtest.Network
	proxy       *proxy
	hub, server *meshtest.Node
}

func newWebSocketFixture(t *testing.T) *webSocketFixture {
	w := &webSocketFixture{Network: newNetwork(t, lan), proxy: &proxy{accepted: make(chan net.Conn), open: map[net.Conn]bool{}}}
	w.hub = w.start("hub", meshtest.Options{WebSocket: mesh.WebSocket{Listener: w.proxy.listen(), URL: hubURL}})
	w.server = w.start("server", meshtest.Options{Join: []*meshtest.Node{w.hub}})
	w.WaitFor(5*time.Second, "the server to join", allAlive(w.hub, w.server))
	return w
}

// start runs a node whose UDP traffic to and from the blocked nodes is dropped.
func (w *webSocketFixture) start(name string, o meshtest.Options, blocked ...*meshtest.Node) *meshtest.Node {
	o.Protocols, o.WebSocket.Dial = []string{"chat/1"}, w.proxy.dial
	if !o.Addr.IsValid() {
		o.Addr = w.Addr()
	}
	for _, other := range blocked {
		w.CutAddrs(o.Addr, other.Addr)
	}
	return w.Start(name, o)
}

// startBlocked runs a node that cannot use UDP, and joins it through the hub's WebSocket URL.
func (w *webSocketFixture) startBlocked(name string) *meshtest.Node {
	n := w.start(name, meshtest.Options{JoinAddress: []string{hubURL}}, w.hub, w.server)
	w.WaitFor(10*time.Second, name+" to join", allAlive(w.hub, w.server, n))
	return n
}

func (w *webSocketFixture) waitPath(limit time.Duration, a, b *meshtest.Node, want string) time.Duration {
	return w.WaitFor(limit, a.Name+" and "+b.Name+" to have the path "+want, func() bool { return path(a, b) == want && path(b, a) == want })
}

// answersWithin probes one node from another, and fails the test if there is no response within limit.
func answersWithin(t *testing.T, limit time.Duration, from, to *meshtest.Node, when string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	start := time.Now()
	if silent := from.Ask(ctx, ids(to)); len(silent) > 0 {
		t.Fatalf("%s: no answer within %v", when, limit)
	}
	t.Logf("%s: answer after %v", when, time.Since(start))
}

func TestWebSocketThenDirect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWebSocketFixture(t)
		stick := w.startBlocked("stick")
		timeFirstByte(t, w.server, stick)
		w.waitPath(time.Second, stick, w.hub, "websocket")
		w.waitPath(time.Second, stick, w.server, "via hub")
		if m, _ := stick.Member(w.hub); m.Endpoint != hubURL || m.WebSocket != hubURL || stick.Joins()[0].Err != nil {
			t.Errorf("the hub is listed as %+v with the joins %+v, want the endpoint %s and no join error", m, stick.Joins(), hubURL)
		}
		if m, _ := w.hub.Member(stick); m.Endpoint != "" {
			t.Errorf("the hub lists the stick's endpoint as %q, want none because it sees only the proxy", m.Endpoint)
		}

		echo, sent := echoing(t, w.server, stick), make([]byte, 200<<10)
		rand.Read(sent)
		go echo.Write(sent)
		got := make([]byte, len(sent))
		if _, err := io.ReadFull(echo, got); err != nil || !bytes.Equal(got, sent) {
			t.Errorf("the echo of 200 KiB failed or differed (error: %v)", err)
		}
		echo.Close()

		time.Sleep(12 * time.Minute) // outlast the send pause that lets bad NAT entries expire
		if dials, open := w.proxy.counts(); dials != 1 || open != 1 {
			t.Errorf("after 12 idle minutes: %d dials and %d open connections, want 1 and 1", dials, open)
		}
		for _, n := range []*meshtest.Node{w.hub, stick} {
			if m, _ := w.server.Member(n); !slices.Equal(m.Endpoints, []netip.AddrPort{n.Addr}) {
				t.Errorf("%s advertises %v, want only %v", n.Name, m.Endpoints, n.Addr)
			}
		}

		pause := pump(t, stick, w.server, func() {
			w.Heal([]*meshtest.Node{stick}, []*meshtest.Node{w.hub, w.server})
			w.waitPath(11*time.Second, stick, w.hub, "direct")
			w.waitPath(time.Second, stick, w.server, "direct")
			w.WaitFor(10*time.Second, "the WebSocket to be closed", w.proxy.isIdle)
		})
		if pause > 100*time.Millisecond {
			t.Errorf("switching back to UDP paused the stream for %v, want at most 100ms", pause)
		}
	})
}

// A WebSocket URL from a member's record is used only if neither a direct path nor a relay works.
func TestLearnedURL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWebSocketFixture(t)
		stick := w.start("stick", meshtest.Options{Join: []*meshtest.Node{w.server}})
		w.WaitFor(10*time.Second, "the stick to join", allAlive(w.hub, w.server, stick))
		one, hub, server := []*meshtest.Node{stick}, []*meshtest.Node{w.hub}, []*meshtest.Node{w.server}

		w.Cut(one, hub)
		answersWithin(t, 2*time.Second, stick, w.hub, "no direct path")
		w.waitPath(time.Minute, stick, w.hub, "via server")
		time.Sleep(time.Minute)
		if dials, _ := w.proxy.counts(); dials != 0 {
			t.Errorf("%d WebSocket dials while a relay works, want 0", dials)
		}

		w.Cut(one, server)
		answersWithin(t, 4*time.Second, stick, w.hub, "no UDP")
		w.waitPath(time.Second, stick, w.hub, "websocket")

		w.Heal(one, server)
		w.waitPath(2*time.Minute, stick, w.hub, "via server")
		time.Sleep(time.Minute)
		if dials, open := w.proxy.counts(); dials != 1 || open != 0 {
			t.Errorf("%d dials, %d connections; want one that is closed", dials, open)
		}

		// After a restart, the node finds the URL in the saved record.
		stick.Crash()
		w.Cut(one, server)
		stick = stick.Restart()
		t.Logf("back after a crash in %v", w.WaitFor(10*time.Second, "the stick to be back", allAlive(w.hub, w.server, stick)))
		timeFirstByte(t, w.server, stick)
	})
}

// An idle session notices that UDP is blocked only at its next ping, when much of the hold time has passed. The
// fallback to a WebSocket must therefore be quick.
func TestUDPEndsInSession(t *testing.T) {
	for _, offset := range []time.Duration{0, 3 * time.Second, 7 * time.Second} { // vary the timing relative to gossip's pings
		synctest.Test(t, func(t *testing.T) {
			w := newWebSocketFixture(t)
			stick := w.start("stick", meshtest.Options{Join: []*meshtest.Node{w.hub}})
			w.WaitFor(10*time.Second, "the stick to join", allAlive(w.hub, w.server, stick))
			conn := echoStream(t, stick, w.server)
			idleSession(t, conn, 10*time.Second, 90*time.Second)
			time.Sleep(offset)
			w.Cut([]*meshtest.Node{stick}, []*meshtest.Node{w.hub, w.server})
			_, _ = conn.Write([]byte("ping"))
			t.Log(w.waitPath(6*time.Second, stick, w.server, "via hub"))
		})
	}
}

// Two nodes at a site that blocks outgoing UDP reach each other directly, but each needs its own WebSocket to the
// hub.
func TestWebSocketsOfNeighbours(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWebSocketFixture(t)
		first := w.startBlocked("first")
		second := w.start("second", meshtest.Options{Join: []*meshtest.Node{first}}, w.hub, w.server)
		w.WaitFor(30*time.Second, "all to see each other", allAlive(w.hub, w.server, first, second))
		timeFirstByte(t, w.server, second)
		time.Sleep(5 * time.Minute)
		if dials, open := w.proxy.counts(); dials != 2 || open != 2 || path(first, second) != "direct" {
			t.Errorf("got %d dials, %d open connections and the path %q; want 2, 2 and direct", dials, open, path(first, second))
		}
	})
}

// A node that reaches the hub only through a relay needs a WebSocket to reach those behind the hub.
func TestWebSocketToUseHubAsRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWebSocketFixture(t)
		outside := w.start("outside", meshtest.Options{Join: []*meshtest.Node{w.server}}, w.hub)
		w.WaitFor(10*time.Second, "the node to join", allAlive(w.hub, w.server, outside))
		stick := w.start("stick", meshtest.Options{JoinAddress: []string{hubURL}}, w.hub, w.server, outside)
		w.WaitFor(30*time.Second, "all to see each other", allAlive(w.hub, w.server, outside, stick))
		t.Logf("first byte after %v", timeFirstByte(t, stick, outside))
		w.waitPath(time.Minute, stick, outside, "via hub")
	})
}

func TestWebSocketComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWebSocketFixture(t)
		stick := w.startBlocked("stick")
		time.Sleep(15 * time.Second)
		w.proxy.each(func(c net.Conn) { c.Close() })
		answersWithin(t, 200*time.Millisecond, stick, w.hub, "connection closed")

		time.Sleep(15 * time.Second)
		w.proxy.each(func(c net.Conn) { w.proxy.open[c] = false })
		answersWithin(t, 7*time.Second, stick, w.hub, "connection silent")

		w.hub.Crash()
		before, _ := w.proxy.counts()
		time.Sleep(10 * time.Minute)
		if dials, _ := w.proxy.counts(); dials-before > 2*55 {
			t.Errorf("two nodes dialed %d times in 10 minutes, want at most %d", dials-before, 2*55)
		}
		m, _ := stick.Member(w.hub)
		for _, err := range []error{m.WebSocketErr, stick.Joins()[0].Err} {
			if err == nil || !strings.Contains(err.Error(), hubURL+": connection refused; ") {
				t.Errorf("error %v, want the URL, the cause and a next step", err)
			}
		}

		w.hub = w.start("hub", meshtest.Options{StateDir: w.hub.Dir, Addr: w.hub.Addr, WebSocket: mesh.WebSocket{Listener: w.proxy.listen(), URL: hubURL}})
		wait.InVirtualTime(t, 40*time.Second, "the hub to be back", allAlive(w.hub, w.server, stick))
		timeFirstByte(t, stick, w.server)
	})
}

// A node that has missed a rotation of the secret still gets a WebSocket, and the new secret.
func TestWebSocketAfterRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWebSocketFixture(t)
		stick := w.startBlocked("stick")
		stick.Stop()
		number := rotate(t, w.Network, w.hub, mesh.RotateOptions{})
		w.WaitFor(30*time.Second, "the new secret", onKey(number, stick.Restart()))
	})
}

// A hub may have its own URL among its seeds, as in a configuration that all nodes share.
func TestOwnURLAsSeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWebSocketFixture(t)
		w.hub.SetJoin([]string{hubURL})
		time.Sleep(5 * time.Minute)
		if dials, open := w.proxy.counts(); dials != 1 || open != 0 || w.hub.Joins()[0].Err != nil {
			t.Errorf("got %d dials, %d open connections and the joins %+v; want 1, 0 and no error", dials, open, w.hub.Joins())
		}
	})
}

// A node has both the hub's URL and its blocked UDP address as seeds. Neither reports an error while the WebSocket
// works.
func TestBlockedSeedBesideURL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWebSocketFixture(t)
		stick := w.start("stick", meshtest.Options{JoinAddress: []string{hubURL}, Join: []*meshtest.Node{w.hub}}, w.hub, w.server)
		time.Sleep(10 * time.Second)
		for _, j := range stick.Joins() {
			if j.Err != nil || j.Node != w.hub.Self() {
				t.Errorf("join status = %+v, want the hub and no error", j)
			}
		}
	})
}

// Member.Unanswered lists the addresses of a member that does not respond, even on a node without seeds. It is
// empty for a member that has not been tried yet, or that stopped cleanly.
func TestUnansweredMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, lan)
		stick := n.Start("stick", meshtest.Options{})
		hub, gone := n.Start("hub", meshtest.Options{Join: []*meshtest.Node{stick}}), n.Start("gone", meshtest.Options{Join: []*meshtest.Node{stick}})
		n.WaitFor(10*time.Second, "all to join", allAlive(stick, hub, gone))

		gone.Stop()
		time.Sleep(5 * time.Second)
		stick.Stop()
		n.CutAddrs(stick.Addr, hub.Addr)
		stick = stick.Restart()

		unanswered := func(other *meshtest.Node) []netip.AddrPort { m, _ := stick.Member(other); return m.Unanswered }
		if addrs := unanswered(hub); len(addrs) > 0 {
			t.Errorf("Unanswered right after the start = %v, want none", addrs)
		}
		time.Sleep(10 * time.Second)
		if !slices.Equal(unanswered(hub), []netip.AddrPort{hub.Addr}) || len(unanswered(gone)) > 0 {
			t.Errorf("Unanswered = %v for the blocked member and %v for the stopped one, want [%v] and none", unanswered(hub), unanswered(gone), hub.Addr)
		}

		n.Heal([]*meshtest.Node{stick}, []*meshtest.Node{hub})
		n.WaitFor(10*time.Second, "the hub to answer", func() bool { return len(unanswered(hub)) == 0 })
	})
}

func TestRemovedNodeLosesWebSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWebSocketFixture(t)
		stick := w.startBlocked("stick")
		if _, err := w.hub.Remove(stick.Self(), "stick"); err != nil {
			t.Fatal(err)
		}
		wait.InVirtualTime(t, 20*time.Second, "the WebSocket to be closed", w.proxy.isIdle)
	})
}

// Packet loss normally triggers duplicate packets, but not on a path that includes a WebSocket.
func TestNoRepeatsInWebSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWebSocketFixture(t)
		stick := w.startBlocked("stick")
		echo := echoing(t, w.server, stick)
		request(t, echo, 1)
		w.SetLink(w.hub, w.server, meshtest.Link{Delay: time.Millisecond, Loss: 0.05})
		request(t, echo, 200)
		before := stick.Status().Traffic
		request(t, echo, 200)
		// A request costs up to 800 bytes in each direction here, and 1,400 with duplicates.
		if after := stick.Status().Traffic; (after.Sent-before.Sent)/200 > 1100 || (after.Received-before.Received)/200 > 1100 || after.Sent == before.Sent {
			t.Errorf("200 requests raised the traffic from %+v to %+v, want an increase of at most 1100 bytes each per direction", before, after)
		}
	})
}
