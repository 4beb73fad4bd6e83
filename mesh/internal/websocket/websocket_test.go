package websocket

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	ws "github.com/coder/websocket"
	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

// proxyListener listens at the address in HTTPS_PROXY. It is global because net/http reads that variable only
// once. Other tests are unaffected, since loopback addresses bypass the proxy.
var proxyListener net.Listener

func TestMain(m *testing.M) {
	var err error
	if proxyListener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		panic(err)
	}
	os.Setenv("HTTPS_PROXY", "http://me:secret@"+proxyListener.Addr().String())
	os.Unsetenv("NO_PROXY")
	os.Unsetenv("no_proxy")
	goleak.VerifyTestMain(m)
}

var key = [32]byte{1}

type arrival struct {
	datagram string
	from     netip.AddrPort
}

// run starts Links with the test key, and stops it when the test ends.
func run(t *testing.T, cfg Config) (*Links, <-chan arrival) {
	arrivals := make(chan arrival, 256)
	cfg.DialKeys, cfg.AcceptKeys = func() [][32]byte { return [][32]byte{{9}, key} }, func() [][32]byte { return [][32]byte{key} }
	cfg.OnClose, cfg.Logger = func(netip.AddrPort) {}, slog.New(slog.DiscardHandler)
	cfg.Deliver = func(d []byte, from netip.AddrPort, _ bool) { arrivals <- arrival{string(d), from} }
	l := New(cfg)
	var running sync.WaitGroup
	running.Go(func() { l.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return l, arrivals
}

// listen runs a hub on loopback.
func listen(t *testing.T) (hub *Links, arrivals <-chan arrival, address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	hub, arrivals = run(t, Config{Listener: listener})
	return hub, arrivals, listener.Addr().String()
}

func next(t *testing.T, arrivals <-chan arrival) arrival {
	t.Helper()
	select {
	case a := <-arrivals:
		return a
	case <-time.After(time.Minute):
		t.Fatal("no datagram arrived within a minute")
		return arrival{}
	}
}

// roundTrip sends a datagram to a hub at a URL, and one back.
func roundTrip(t *testing.T, hub *Links, atHub <-chan arrival, url string) {
	t.Helper()
	node, atNode := run(t, Config{})
	node.Dial(url)
	node.Send([]byte("there"), AddrOf(url))
	there := next(t, atHub)
	hub.Send([]byte("back"), there.from)
	if back := next(t, atNode); there.datagram != "there" || back != (arrival{"back", AddrOf(url)}) {
		t.Errorf("%s: the hub got %v and the node got %v, want \"there\" and \"back\"", url, there, back)
	}
}

func TestPlainAndTLS(t *testing.T) {
	hub, arrivals, address := listen(t)
	roundTrip(t, hub, arrivals, "ws://"+address+"/any/path")
	roundTrip(t, hub, arrivals, "wss://"+address)
}

// tunnel accepts a CONNECT request, and joins its connection to an address.
func tunnel(t *testing.T, w http.ResponseWriter, address string) {
	back, err := net.Dial("tcp", address)
	if err != nil {
		t.Error(err)
		return
	}
	front, _, _ := http.NewResponseController(w).Hijack()
	io.WriteString(front, "HTTP/1.1 200 OK\r\n\r\n")
	go func() { io.Copy(back, front); back.Close() }()
	io.Copy(front, back)
	front.Close()
}

func TestProxy(t *testing.T) {
	hub, arrivals, address := listen(t)
	asked := make(chan string, 1)
	proxy := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked <- r.Method + " " + r.Host + " " + r.Header.Get("Proxy-Authorization")
		tunnel(t, w, address)
	})}

	file, _ := proxyListener.(*net.TCPListener).File() // duplicate the listener, so that the test can run more than once
	defer file.Close()
	listener, err := net.FileListener(file)
	if err != nil {
		t.Fatal(err)
	}
	go proxy.Serve(listener)
	defer proxy.Close()

	roundTrip(t, hub, arrivals, "wss://hub.test/serialspan")
	if got := wait.Receive(t, "the request", asked); got != "CONNECT hub.test:443 Basic bWU6c2VjcmV0" {
		t.Errorf("the proxy got %q, want an authenticated CONNECT to hub.test:443", got)
	}
}

func TestStrangersGet404(t *testing.T) {
	_, _, address := listen(t)
	client := http.Client{Timeout: wait.Limit, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	for _, scheme := range []string{"http://", "https://"} {
		for _, header := range []string{"", "zz", newHeader(nil), newHeader([][32]byte{{2}})} {
			r, _ := http.NewRequest("GET", scheme+address+"/serialspan", nil)
			r.Header = http.Header{
				"Connection": {"Upgrade"}, "Upgrade": {"websocket"}, "Sec-Websocket-Version": {"13"},
				"Sec-Websocket-Key": {"AAAAAAAAAAAAAAAAAAAAAA=="}, keyHeader: {header},
			}
			answer, err := client.Do(r)
			if err != nil {
				t.Fatal(err)
			}

			body, _ := io.ReadAll(answer.Body)
			answer.Body.Close()
			if answer.StatusCode != 404 || string(body) != "404 page not found\n" || !answer.Close {
				t.Errorf("%s with key header %q: got %s %q %v, want a plain 404 that closes the connection", scheme, header, answer.Status, body, answer.Header)
			}
		}
	}
}

func TestNoRedirect(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		http.Redirect(w, r, "/elsewhere", http.StatusFound)
	}))
	defer server.Close()
	err := Exchange(t.Context(), "ws"+strings.TrimPrefix(server.URL, "http"), key, []byte{5}, nil)
	if err == nil || !strings.Contains(err.Error(), "302 Found; use the final URL") || requests.Load() != 1 {
		t.Errorf("got %d requests and the error %v, want 1 request and advice to use the final URL", requests.Load(), err)
	}
}

// pipes is an in-memory listener.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case conn := <-p.conns:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}
func (p *pipes) Close() error   { p.once.Do(func() { close(p.closed) }); return nil }
func (p *pipes) Addr() net.Addr { return &net.TCPAddr{} }

func (p *pipes) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	p.conns <- server
	return client, nil
}

// bubbleHub is a hub in virtual time.
type bubbleHub struct {
	*Links
	*pipes
	arrivals <-chan arrival
}

func inBubble(t *testing.T, test func(*testing.T, bubbleHub)) {
	synctest.Test(t, func(t *testing.T) {
		h := bubbleHub{pipes: &pipes{conns: make(chan net.Conn), closed: make(chan struct{})}}
		h.Links, h.arrivals = run(t, Config{Listener: h.pipes})
		test(t, h)
	})
}

// upgrade opens a WebSocket that reads nothing, and returns its address at the hub.
func (h bubbleHub) upgrade(t *testing.T) (*ws.Conn, netip.AddrPort) {
	t.Helper()
	conn, err := connect(t.Context(), h.pipes.dial, "ws://hub.test", [][32]byte{key}, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.CloseNow() })
	conn.Write(t.Context(), ws.MessageBinary, []byte{5})
	return conn, next(t, h.arrivals).from
}

func (h bubbleHub) has(addr netip.AddrPort) bool {
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.byAddr[addr] != nil
}

func TestUnauthenticatedConnectionLimits(t *testing.T) {
	inBubble(t, func(t *testing.T, h bubbleHub) {
		_, upgraded := h.upgrade(t)
		var conns []net.Conn
		for range maxStrangers + 2 {
			conn, _ := h.pipes.dial(t.Context(), "", "")
			conns = append(conns, conn)
		}

		isOpen := func(conn net.Conn) bool {
			synctest.Wait()
			return conn.SetDeadline(time.Time{}) == nil // SetDeadline fails once either end of a pipe is closed
		}
		for i, conn := range conns {
			if isOpen(conn) != (i >= 2) {
				t.Errorf("connection %d: open = %v, want only the two oldest closed", i, isOpen(conn))
			}
		}

		go conns[2].Write([]byte("GET / HTTP/1.1\r\nHost: " + strings.Repeat("x", 9<<10)))
		status := make([]byte, len("HTTP/1.1 431"))
		if io.ReadFull(conns[2], status); string(status) != "HTTP/1.1 431" {
			t.Errorf("an oversized header got %q, want HTTP/1.1 431", status)
		}
		conns[2].Close()

		time.Sleep(requestWithin + time.Second)
		if isOpen(conns[3]) || !h.has(upgraded) {
			t.Errorf("after the timeout, the silent connection is open: %v, the upgraded one: %v; want false and true", isOpen(conns[3]), h.has(upgraded))
		}
	})
}

func TestUnprovenLinkLimits(t *testing.T) {
	inBubble(t, func(t *testing.T, h bubbleHub) {
		_, proven := h.upgrade(t)
		h.Prove(proven, identity.NodeID{1})

		var conns []*ws.Conn
		var addrs []netip.AddrPort
		for range maxUnproven + 1 {
			conn, addr := h.upgrade(t)
			conns, addrs = append(conns, conn), append(addrs, addr)
		}
		if h.has(addrs[0]) || !h.has(addrs[1]) {
			t.Errorf("the two oldest unproven links are open: %v, %v; want only the oldest evicted", h.has(addrs[0]), h.has(addrs[1]))
		}

		conns[1].CloseRead(t.Context())
		conns[1].Write(t.Context(), ws.MessageBinary, make([]byte, maxDatagram+1))
		for range maxUnprovenDatagrams {
			conns[2].Write(t.Context(), ws.MessageBinary, []byte{5})
		}
		if h.has(addrs[1]) || h.has(addrs[2]) || !h.has(addrs[3]) {
			t.Errorf("open links: oversized %v, flooding %v, quiet %v; want only the quiet one", h.has(addrs[1]), h.has(addrs[2]), h.has(addrs[3]))
		}

		time.Sleep(proveWithin)
		if h.has(addrs[3]) || !h.has(proven) {
			t.Errorf("after %v, the unproven link is open: %v, the proven one: %v; want false and true", proveWithin, h.has(addrs[3]), h.has(proven))
		}
	})
}

func TestLinksOfOneMember(t *testing.T) {
	inBubble(t, func(t *testing.T, h bubbleHub) {
		var addrs []netip.AddrPort
		for range maxPerMember + 1 {
			_, addr := h.upgrade(t)
			h.Prove(addr, identity.NodeID{1})
			addrs = append(addrs, addr)
		}
		if h.has(addrs[0]) || !h.has(addrs[1]) {
			t.Errorf("the member's two oldest links are open: %v, %v; want only the oldest evicted", h.has(addrs[0]), h.has(addrs[1]))
		}
	})
}

// If the peer stops reading, Send drops and counts datagrams instead of blocking. The link is closed when a ping
// gets no pong.
func TestFullBufferDrops(t *testing.T) {
	inBubble(t, func(t *testing.T, h bubbleHub) {
		_, addr := h.upgrade(t)
		h.Prove(addr, identity.NodeID{1})
		start := time.Now()
		for range 1000 {
			h.Send(make([]byte, 1400), addr)
			synctest.Wait()
		}
		if waited := time.Since(start); waited > 0 || h.Dropped() != 1000-maxQueued-1 {
			t.Errorf("Send blocked for %v and dropped %d datagrams, want 0 and %d", waited, h.Dropped(), 1000-maxQueued-1)
		}
		if time.Sleep(acceptedPingAfter + pongWithin); h.has(addr) {
			t.Error("the link is still open after the pong timeout")
		}
	})
}

// Pings keep an idle link open through a proxy that has a 60 s read timeout.
func TestIdleLinkPings(t *testing.T) {
	inBubble(t, func(t *testing.T, h bubbleHub) {
		const url = "ws://hub.test"
		node, _ := run(t, Config{Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := h.pipes.dial(ctx, "", "")
			return readTimeoutConn{conn}, err
		}})
		node.Dial(url)
		node.Send([]byte{5}, AddrOf(url))
		addr := next(t, h.arrivals).from
		h.Prove(addr, identity.NodeID{1})
		node.Prove(AddrOf(url), identity.NodeID{2})
		if time.Sleep(time.Hour); !h.has(addr) {
			t.Error("the idle link has ended")
		}
	})
}

// A metered node sends a datagram 25 s after the last response. That keeps the link alive, so no pings must be
// sent.
func TestMeteredLinkNeedsNoPings(t *testing.T) {
	inBubble(t, func(t *testing.T, h bubbleHub) {
		const url, rounds = "ws://hub.test", 10
		var writes atomic.Int32
		node, _ := run(t, Config{Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := h.pipes.dial(ctx, "", "")
			return counted{conn, &writes}, err
		}})
		node.Dial(url)
		node.Send([]byte{5}, AddrOf(url))
		addr := next(t, h.arrivals).from
		h.Prove(addr, identity.NodeID{1})
		node.Prove(AddrOf(url), identity.NodeID{2})

		writes.Store(0)
		for range rounds {
			time.Sleep(25 * time.Second)
			node.Send([]byte{5}, AddrOf(url))
			time.Sleep(time.Second)
			h.Send([]byte{5}, addr)
		}

		if n := writes.Load() - rounds; n != 0 || !h.has(addr) {
			t.Errorf("sent %d pings, link open: %v; want 0 and true", n, h.has(addr))
		}
	})
}

// counted is a connection that counts its writes.
type counted struct {
	net.Conn
	writes *atomic.Int32
}

func (c counted) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

// readTimeoutConn is a connection whose reads time out after a minute, like those of a proxy.
type readTimeoutConn struct{ net.Conn }

func (c readTimeoutConn) Read(b []byte) (int, error) {
	c.SetReadDeadline(time.Now().Add(time.Minute))
	return c.Conn.Read(b)
}

func TestDialsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		node, _ := run(t, Config{Dial: func(context.Context, string, string) (net.Conn, error) {
			dials.Add(1)
			return nil, errors.New("refused")
		}})
		for range 6000 {
			node.Dial("ws://hub.test")
			time.Sleep(100 * time.Millisecond)
		}
		if n := dials.Load(); n < 40 || n > 55 {
			t.Errorf("%d dials in 10 minutes, want 40 to 55", n)
		}
	})
}

// goldenHeader is the key header for the test key and an all-zero nonce.
const goldenHeader = "000000000000000000000000000000004e11bc66ee69cb65ddd179df23ee339b"

func FuzzHeader(f *testing.F) {
	f.Add(goldenHeader)
	f.Add(strings.Repeat("0", 200))
	f.Fuzz(func(t *testing.T, header string) {
		hasTag := bytes.Contains(bytes.ToLower([]byte(header)), []byte(goldenHeader[2*nonceLen:]))
		matches := headerMatches(header, [][32]byte{key})
		if matches && !hasTag {
			t.Errorf("headerMatches(%q) = true, want false without the valid tag", header)
		}
		if !matches && header == goldenHeader {
			t.Error("headerMatches(goldenHeader) = false, want true")
		}
	})
}
