package agent_test

import (
	"context"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/registry"
)

const gatewayAddress = "tcp://192.0.2.250:23"

// echoGateway is an in-memory serial gateway with an echoing device. It serves one client at a time.
type echoGateway struct {
	keepsOld bool // refuse a second client instead of disconnecting the first

	mu       sync.Mutex
	client   *gatewayClient
	accepted int
	got      int                  // bytes that have reached the device
	cut      map[string]time.Time // hosts that cannot reach the gateway, with the start of their outage
}

type gatewayClient struct {
	net.Conn
	host string
	lost atomic.Int64 // bytes sent during an outage
}

// hostSocket is the host's end of a client's connection.
type hostSocket struct {
	net.Conn
	client *gatewayClient
}

func (s hostSocket) Unacknowledged() int { return int(s.client.lost.Load()) }

func (g *echoGateway) received() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.got
}

func (g *echoGateway) connections() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.accepted
}

// setWay breaks or restores the network between a host and the gateway.
func (g *echoGateway) setWay(host string, works bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.cut[host] = time.Now(); works {
		delete(g.cut, host)
	}
}

// state reports whether c's host is cut off, and whether that host would have detected the end of the connection
// by now.
func (g *echoGateway) state(c *gatewayClient) (isCut, isOver bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	since, isCut := g.cut[c.host]
	return isCut, isCut && time.Since(since) > 25*time.Second || !isCut && g.client != c
}

// closeIdle ends the connection, as after an idle timeout.
func (g *echoGateway) closeIdle() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.client.Close()
}

func (g *echoGateway) dialFrom(host string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, _ string) (net.Conn, error) {
		g.mu.Lock()
		defer g.mu.Unlock()
		if _, isCut := g.cut[host]; isCut {
			g.mu.Unlock()
			<-ctx.Done()
			g.mu.Lock()
			return nil, ctx.Err()
		}
		if g.keepsOld && g.client != nil {
			return nil, syscall.ECONNREFUSED
		}
		near, far := net.Pipe()
		g.client = &gatewayClient{Conn: far, host: host}
		g.accepted++
		go g.serve(g.client)
		return hostSocket{near, g.client}, nil
	}
}

func (g *echoGateway) serve(c *gatewayClient) {
	defer c.Close()
	for buf := make([]byte, 256); ; {
		_ = c.SetDeadline(time.Now().Add(200 * time.Millisecond))
		n, err := c.Read(buf)
		isCut, isOver := g.state(c)
		if isCut {
			c.lost.Add(int64(n))
		}

		if isOver || err == io.EOF || err == io.ErrClosedPipe {
			g.mu.Lock()
			defer g.mu.Unlock()
			if g.client == c && !isCut {
				g.client = nil
			}
			return
		}

		if n > 0 && !isCut {
			g.mu.Lock()
			g.got += n
			g.mu.Unlock()
			_ = c.SetDeadline(time.Now().Add(time.Second))
			_, _ = c.Write(buf[:n])
		}
	}
}

// standbyFixture is a cluster of hosts that share a gateway with standby, plus a consumer named desk.
type standbyFixture struct {
	*clusterFixture
	gateway *echoGateway
	desk    *node
	hosts   []*node
	rule    func(host string, r *configs.Rule) // optional; modifies a host's rule when it starts

	isMetered bool // sets mesh.metered on the standby hosts
}

func newStandbyFixture(t *testing.T, names ...string) *standbyFixture {
	f := &standbyFixture{clusterFixture: newClusterFixture(t, meshtest.Link{Delay: 2 * time.Millisecond}), gateway: &echoGateway{cut: map[string]time.Time{}}}
	f.desk = f.start(&node{name: "desk"})
	for _, name := range names {
		n := &node{name: name, join: []string{f.desk.addr.String()}, dial: f.gateway.dialFrom(name), dir: t.TempDir(), addr: f.net.Addr()}
		n.change = func(c *configs.Config) {
			c.Devices.Rules = []configs.Rule{{Connect: gatewayAddress, Name: "zwave", Standby: []string{"true"}}}
			c.Mesh.Metered = f.isMetered
			if f.rule != nil {
				f.rule(name, &c.Devices.Rules[0])
			}
		}
		f.hosts = append(f.hosts, n)
	}
	return f
}

// startAll starts the standby hosts, and returns the one that connects to the gateway.
func (f *standbyFixture) startAll() *node {
	for _, n := range f.hosts {
		f.start(n)
	}
	return f.awaitDialler(15*time.Second, nil)
}

// dialler returns the host that is connected to the gateway according to desk, or nil if there is none.
func (f *standbyFixture) dialler() *node {
	all := f.desk.Devices()
	if len(all) != 1 || all[0].State == client.DeviceAway || len(all[0].Standby) == 0 || all[0].Standby[0].Role != registry.RoleConnected {
		return nil
	}
	return f.hosts[slices.IndexFunc(f.hosts, func(n *node) bool { return n.name == all[0].Node })]
}

// awaitDialler waits until a host is connected to the gateway, and returns it. The host passed as not is ignored.
func (f *standbyFixture) awaitDialler(limit time.Duration, not *node) *node {
	f.t.Helper()
	began := time.Now()
	for ; time.Since(began) <= limit; time.Sleep(100 * time.Millisecond) {
		if n := f.dialler(); n != nil && n != not {
			f.t.Logf("%s has the gateway after %v", n.name, time.Since(began))
			return n
		}
	}
	f.t.Fatalf("no new host connected to the gateway within %v; desk lists %+v", limit, f.desk.Devices())
	return nil
}

// setCut disconnects a host from all other nodes, or reconnects it.
func (f *standbyFixture) setCut(n *node, isCut bool) {
	var others []*meshtest.Node
	for _, other := range append(slices.Clone(f.hosts), f.desk) {
		if other != n {
			others = append(others, &meshtest.Node{Addr: other.addr})
		}
	}
	if one := []*meshtest.Node{{Addr: n.addr}}; isCut {
		f.net.Cut(one, others)
	} else {
		f.net.Heal(one, others)
	}
}

func (f *standbyFixture) wantConnections(want int) {
	f.t.Helper()
	if have := f.gateway.connections(); have != want {
		f.t.Errorf("the gateway has seen %d connections, want %d", have, want)
	}
}

// poller is a program that writes five times a second, and counts the responses.
type poller struct {
	t     *testing.T
	port  *client.Port
	wrote atomic.Int64
	heard atomic.Int64
	ended atomic.Pointer[error]

	// Lost bytes towards the device, as reported in gap incidents.
	counted   atomic.Int64
	isUnknown atomic.Bool
}

func (p *poller) count(i use.Incident) {
	if client.EventKind(i.Kind) == client.EventGap && i.Direction != "from_device" {
		p.counted.Add(int64(i.Count))
		p.isUnknown.CompareAndSwap(false, i.Count == 0)
	}
}

func (f *standbyFixture) poll(at *node, query string) *poller {
	p, uses := &poller{t: f.t}, at.Uses()
	uses.Report = p.count
	port, err := client.New(client.Config{Sessions: &uses}).OpenPort(f.t.Context(), query, client.PortOptions{})
	if err != nil {
		f.t.Fatal(err)
	}
	p.port = port

	var both sync.WaitGroup
	f.t.Cleanup(func() { port.Close(); both.Wait() })
	both.Go(func() {
		for ; p.ended.Load() == nil; time.Sleep(200 * time.Millisecond) {
			n, _ := port.Write([]byte("x")) // the reader records any error
			p.wrote.Add(int64(n))
		}
	})
	both.Go(func() {
		for buf := make([]byte, 256); ; p.heard.Add(1) {
			if _, err := port.Read(buf); err != nil {
				p.ended.Store(&err)
				return
			}
		}
	})

	p.wantAnswer(time.Second)
	return p
}

// wantAnswer waits for a new response, ignoring any that was already in flight.
func (p *poller) wantAnswer(limit time.Duration) {
	p.t.Helper()
	began := time.Now()
	time.Sleep(50 * time.Millisecond)
	for before := p.heard.Load(); p.heard.Load() == before; time.Sleep(50 * time.Millisecond) {
		if err := p.ended.Load(); err != nil {
			p.t.Fatalf("the program was hung up: %v", *err)
		} else if time.Since(began) > limit {
			p.t.Fatalf("the program has no answer after %v", limit)
		}
	}
	p.t.Logf("the program has an answer after %v", time.Since(began))
}

// wantCounted checks that a program's gap incidents account for every byte that did not reach the device. A gap of
// unknown size is allowed only if mayBeUnknown is set.
func (f *standbyFixture) wantCounted(p *poller, mayBeUnknown bool) {
	f.t.Helper()
	const underWay = 1
	missing, counted, isUnknown := p.wrote.Load()-int64(f.gateway.received()), p.counted.Load(), p.isUnknown.Load()
	if isUnknown && !mayBeUnknown {
		f.t.Error("a gap has an unknown size, want an exact count")
	}
	if missing > counted+underWay {
		f.t.Errorf("%d bytes did not reach the device, but the incidents count only %d", missing, counted)
	}
	if losses := p.port.Losses(); uint64(counted) != losses.ToDevice {
		f.t.Errorf("the port reports the losses %+v, want %d bytes to the device as in the incidents", losses, counted)
	}
}

// says reports whether one of a node's problems or notes contains all the given texts.
func says(n *node, texts ...string) bool {
	s := statusOf(n)
	return slices.ContainsFunc(slices.Concat(s.ProblemDetails, s.Notes), func(p client.Problem) bool {
		return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(string(p.Code)+" "+p.Cause+"; "+p.Next, text) })
	})
}

// wantSays waits up to a minute for says to be true, because gossip spreads information at a random pace.
func wantSays(t *testing.T, n *node, texts ...string) {
	t.Helper()
	for began := time.Now(); !says(n, texts...); time.Sleep(time.Second) {
		if time.Since(began) > time.Minute {
			t.Fatalf("%s does not say %q: %s", n.name, texts, describe(statusOf(n)))
		}
	}
}
