package agent_test

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// slowTCP is a webSocketProxy that simulates TCP over a link with latency. During an outage, data is buffered, and a SYN
// is retransmitted after 1, 3, 7 s and so on.
type slowTCP struct {
	webSocketProxy

	line   sync.Mutex
	delay  time.Duration // one way
	healed chan struct{} // closed when the outage ends; nil if there is no outage
	dials  int
}

func (s *slowTCP) state() (delay time.Duration, healed chan struct{}) {
	s.line.Lock()
	defer s.line.Unlock()
	return s.delay, s.healed
}

func (s *slowTCP) set(delay time.Duration, isCut bool) {
	s.line.Lock()
	defer s.line.Unlock()
	if s.healed != nil {
		close(s.healed)
	}
	if s.delay, s.healed = delay, nil; isCut {
		s.healed = make(chan struct{})
	}
}

func (s *slowTCP) countDials(more int) int {
	s.line.Lock()
	defer s.line.Unlock()
	s.dials += more
	return s.dials
}

func (s *slowTCP) dial(ctx context.Context, network, address string) (net.Conn, error) {
	s.countDials(1)
	for gap, isAnswered := time.Second, false; !isAnswered; gap *= 2 {
		delay, healed := s.state()
		if isAnswered = healed == nil; isAnswered {
			gap = 2 * delay
		}
		select {
		case <-time.After(gap):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}

	back, err := s.webSocketProxy.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	client, front := net.Pipe()
	go s.carry(back, front)
	go s.carry(front, back)
	return client, nil
}

// carry forwards data in one direction. As with real TCP, buffered data is still delivered after the sender
// closes.
func (s *slowTCP) carry(to, from net.Conn) {
	type segment struct {
		bytes []byte
		due   time.Time
	}

	segments := make(chan segment, 4096)
	go func() {
		defer to.Close()
		for one := range segments {
			time.Sleep(time.Until(one.due))
			_, _ = to.Write(one.bytes)
		}
	}()
	defer close(segments)

	waiting := make(chan []byte, 4096)
	go func() {
		defer close(waiting)
		for buf := make([]byte, 4096); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			waiting <- append([]byte(nil), buf[:n]...)
		}
	}()

	for bytes := range waiting {
		delay, healed := s.state()
		if healed != nil {
			<-healed
		}
		segments <- segment{bytes, time.Now().Add(delay)}
	}
}

// latencyFixture is a faultFixture in which shed has a high-latency link. With throughWebSocket, shed connects to cloud,
// which acts as a relay.
type latencyFixture struct {
	*faultFixture
	tcp       slowTCP
	network   networkKind
	roundTrip time.Duration
}

func newLatencyFixture(t *testing.T, network networkKind, roundTrip time.Duration, open func(publish.PortSpec) (publish.Port, error), rule configs.Rule) *latencyFixture {
	f := &latencyFixture{faultFixture: &faultFixture{clusterFixture: newClusterFixture(t, meshtest.Link{Delay: 100 * time.Microsecond}), random: rand.New(rand.NewPCG(1, 1))}, network: network}
	rule.Match, rule.Name = profile.Match{Path: stickPath}, "lock"
	f.shed = &node{name: "shed", open: open, dir: t.TempDir(), addr: f.net.Addr(), change: func(c *configs.Config) { c.Devices.Rules = []configs.Rule{rule} }}
	f.desk = &node{name: "desk", dir: t.TempDir(), addr: f.net.Addr()}
	f.shed.join = []string{f.desk.addr.String()}

	if network != direct {
		f.cloud = &node{name: "cloud", dir: t.TempDir(), addr: f.net.Addr(), change: func(c *configs.Config) { c.Mesh.Relay = "on" }}
		f.shed.join, f.desk.join = []string{f.cloud.addr.String()}, []string{f.cloud.addr.String()}
		f.net.CutAddrs(f.shed.addr, f.desk.addr)
	}
	if network == throughWebSocket {
		f.net.CutAddrs(f.shed.addr, f.cloud.addr)
		f.cloud.webSocket = func() mesh.WebSocket { return mesh.WebSocket{Listener: f.tcp.listen(), URL: webSocketURL} }
		f.shed.join, f.shed.webSocket = []string{webSocketURL}, func() mesh.WebSocket { return mesh.WebSocket{Dial: f.tcp.dial} }
	}

	f.setLine(roundTrip, false)
	if f.cloud != nil {
		f.start(f.cloud)
	}
	f.start(f.desk)
	f.start(f.shed)
	t.Cleanup(func() { f.setLine(0, false) })
	f.waitFor(time.Minute, "the lock at the desk", f.desk.resolves("lock"))
	return f
}

// setLine sets the round-trip time of shed's link, and starts or ends an outage.
func (f *latencyFixture) setLine(roundTrip time.Duration, isCut bool) {
	if f.roundTrip = roundTrip; f.network == throughWebSocket {
		f.tcp.set(roundTrip/2, isCut)
		return
	}
	link := meshtest.Link{Delay: roundTrip / 2}
	if isCut {
		link.Loss = 1
	}
	shed, other := f.uplink()
	f.net.SetLink(shed, other, link)
}

// waitFor is like meshtest's WaitFor, but polls less often.
func (f *latencyFixture) waitFor(limit time.Duration, what string, condition func() bool) time.Duration {
	f.t.Helper()
	began := time.Now()
	for ; !condition(); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > limit {
			f.t.Fatalf("waited %v for %s", limit, what)
		}
	}
	return time.Since(began)
}
