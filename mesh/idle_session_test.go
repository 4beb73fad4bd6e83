package mesh_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
)

// wan has a round trip of 50 ms.
var wan = meshtest.Link{Delay: 25 * time.Millisecond}

// sites is two members behind NATs, and a relay that both can reach.
type sites struct {
	*meshtest.Network
	hub, edge, consumer *meshtest.Node
}

// newSites starts the three nodes, and waits until all are alive. The edge and the consumer both use the options
// o, except that only the edge can be metered.
func newSites(t *testing.T, link meshtest.Link, nat meshtest.NATKind, o meshtest.Options) sites {
	t.Helper()
	s := sites{Network: newNetwork(t, link)}
	s.hub = s.Start("hub", meshtest.Options{Relay: mesh.RelayOn})
	o.Protocols, o.NAT = []string{"chat/1"}, meshtest.NAT{Kind: nat}
	if o.JoinAddress == nil {
		o.Join = []*meshtest.Node{s.hub}
	}
	s.edge = s.Start("edge", o)
	o.Metered = false
	s.consumer = s.Start("consumer", o)
	s.WaitFor(20*time.Second, "all to see all alive", allAlive(s.hub, s.edge, s.consumer))
	return s
}

// echoStream returns a stream whose other end echoes.
func echoStream(t *testing.T, from, to *meshtest.Node) net.Conn {
	t.Helper()
	go func() {
		if far, _, err := to.Accept(t.Context(), "chat/1"); err == nil {
			_, _ = io.Copy(far, far)
			far.Close()
		}
	}()
	conn, err := from.Dial(t.Context(), to.Self(), "chat/1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// roundTrip returns how long the echo of size bytes takes.
func roundTrip(t *testing.T, conn net.Conn, size int) time.Duration {
	t.Helper()
	began, sent, got := time.Now(), make([]byte, size), make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	_ = conn.SetDeadline(began.Add(20 * time.Second))
	go conn.Write(sent)
	if _, err := io.ReadFull(conn, got); err != nil || !bytes.Equal(got, sent) {
		t.Fatalf("the echo of %d bytes failed or differed after %v (error: %v)", size, time.Since(began), err)
	}
	return time.Since(began)
}

// idleSession simulates an idle session for the given length of time, by exchanging a small frame at each ping interval.
func idleSession(t *testing.T, conn net.Conn, ping, length time.Duration) {
	t.Helper()
	const pingFrame = 11
	for began := time.Now(); time.Since(began) < length; time.Sleep(ping) {
		roundTrip(t, conn, pingFrame)
	}
}

var ways = map[string]meshtest.NATKind{"direct": meshtest.Cone, "via hub": meshtest.Symmetric}

func (s sites) wantWay(t *testing.T, way string) {
	t.Helper()
	if there, back := path(s.consumer, s.edge), path(s.edge, s.consumer); there != way || back != way {
		t.Fatalf("the paths are %q and %q, want %q", there, back, way)
	}
}

func TestAllSizesPassAtMinimumMTU(t *testing.T) {
	for way, nat := range ways {
		t.Run(way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSites(t, meshtest.Link{Delay: wan.Delay, Jitter: time.Millisecond, MTU: 1280 - 48}, nat, meshtest.Options{})
				conn := echoStream(t, s.consumer, s.edge)
				idleSession(t, conn, 10*time.Second, 30*time.Second)
				for size := 960; size < 1210; size += 3 {
					roundTrip(t, conn, size)
				}
				roundTrip(t, conn, 200_000)
				s.wantWay(t, way)
			})
		})
	}
}

// TestTrafficAtRest checks the daily traffic of an idle session. The limits leave room for the registry
// synchronisation that a full agent adds.
func TestTrafficAtRest(t *testing.T) {
	for _, c := range []struct {
		way     string
		metered bool
		most    float64 // limit in MB per day
	}{{"direct", false, 27}, {"via hub", false, 32}, {"direct", true, 6}, {"via hub", true, 6}} {
		if !scope.HasCase(t, c.way == "via hub" && c.metered) {
			continue
		}

		t.Run(fmt.Sprintf("%s, metered %v", c.way, c.metered), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSites(t, wan, ways[c.way], meshtest.Options{Metered: c.metered})
				ping := map[bool]time.Duration{false: 10 * time.Second, true: 25 * time.Second}[c.metered]
				conn := echoStream(t, s.consumer, s.edge)
				idleSession(t, conn, ping, 10*time.Minute)

				before, began := s.edge.Status().Traffic, time.Now()
				idleSession(t, conn, ping, 120*ping)
				after := s.edge.Status().Traffic
				perDay := float64(after.Sent+after.Received-before.Sent-before.Received) / 1e6 * 24 / time.Since(began).Hours()
				t.Logf("%.1f MB a day", perDay)
				if perDay > c.most {
					t.Errorf("%.1f MB a day, want at most %v", perDay, c.most)
				}

				if _, sent := s.edge.Traffic(); sent != after.Sent {
					t.Errorf("the node has counted %d bytes sent, the network %d", after.Sent, sent)
				}
				s.wantWay(t, c.way)
				if !allAlive(s.hub, s.edge, s.consumer)() {
					t.Error("not all members are alive after the idle period")
				}
			})
		})
	}
}

func TestTrafficAtRestAtFullSize(t *testing.T) { TestTrafficAtRest(t) }

// The direct path of an idle session fails silently. The next request must still get its response within a second,
// because Z-Wave waits only 1.6 s.
func TestFirstResponseAfterSilentPathFailure(t *testing.T) {
	for name, c := range map[string]struct {
		metered bool
		die     func(s sites)
	}{
		"both ways":         {false, func(s sites) { s.Cut([]*meshtest.Node{s.consumer}, []*meshtest.Node{s.edge}) }},
		"metered":           {true, func(s sites) { s.Cut([]*meshtest.Node{s.consumer}, []*meshtest.Node{s.edge}) }},
		"the way there":     {false, func(s sites) { s.SetDirection(s.consumer, s.edge, meshtest.Link{Loss: 1}) }},
		"the way back":      {false, func(s sites) { s.SetDirection(s.edge, s.consumer, meshtest.Link{Loss: 1}) }},
		"our NAT's mapping": {false, func(s sites) { s.consumer.ForgetFlows() }},
		"its NAT's mapping": {false, func(s sites) { s.edge.ForgetFlows(s.hub) }},
		"our NAT's mapping, just after a probe of the hub": {false, func(s sites) {
			_ = s.consumer.Ping(context.Background(), s.hub.Self(), 1, 0, func(mesh.Pong) bool { return true })
			time.Sleep(10 * time.Millisecond)
			s.consumer.ForgetFlows()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSites(t, wan, meshtest.Cone, meshtest.Options{Metered: c.metered})
				conn := echoStream(t, s.consumer, s.edge)
				idleSession(t, conn, 10*time.Second, 6*time.Minute)
				s.wantWay(t, "direct")

				c.die(s)
				took := roundTrip(t, conn, 20)
				t.Logf("answer after %v, %s", took, path(s.consumer, s.edge))
				if took > time.Second {
					t.Errorf("the response took %v, want at most 1s", took)
				}
			})
		})
	}
}

func TestMeteredNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSites(t, wan, meshtest.Cone, meshtest.Options{Metered: true, Relay: mesh.RelayOn})
		s.Start("spare", meshtest.Options{Relay: mesh.RelayOn, Join: []*meshtest.Node{s.hub}})
		time.Sleep(5 * time.Minute)
		if r := s.hub.RecordOf(s.edge.Self()).Record(); !r.Metered || r.Relay || len(r.HomeRelays) != 1 {
			t.Errorf("the edge's record has Metered %v, Relay %v and %d home relays; want true, false and 1", r.Metered, r.Relay, len(r.HomeRelays))
		}
		if !s.hub.IsMetered(s.edge.Self()) || !s.edge.IsMetered(s.hub.Self()) || s.hub.IsMetered(s.consumer.Self()) {
			t.Error("IsMetered must be true between the hub and the edge, and false from the hub to the consumer")
		}
		s.edge.Crash()
		t.Log("dead after", s.WaitFor(150*time.Second, "the edge to be dead", func() bool {
			time.Sleep(time.Second)
			return s.hub.State(s.edge) == mesh.Dead
		}))
	})
}

// Members that have no session with a metered node do not ping it. They rely on its relay to detect a failure.
func TestRelayWatchesMeteredNodeForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSites(t, wan, meshtest.Symmetric, meshtest.Options{Metered: true})
		roundTrip(t, echoStream(t, s.hub, s.edge), 1)
		conn := echoStream(t, s.consumer, s.edge)
		roundTrip(t, conn, 1)
		conn.Close()
		time.Sleep(3 * time.Minute)

		passed := func() uint64 { return s.hub.Status().RelayPassed }
		before := passed()
		time.Sleep(8 * time.Minute)
		if n := passed() - before; n >= 16 { // one ping and one response per minute would make 16
			t.Errorf("the relay forwarded %d datagrams in 8 minutes, want fewer than 16", n)
		} else {
			t.Logf("%d datagrams passed the relay", n)
		}

		s.edge.Crash()
		took := s.WaitFor(5*time.Minute, "the consumer to miss the edge", func() bool {
			time.Sleep(time.Second)
			m, _ := s.consumer.Member(s.edge)
			return m.State == mesh.Dead
		})
		t.Logf("dead after %v", took)
	})
}

// A metered node sends only a few join handshakes to a member that is switched off. They must still reconnect when
// the member returns.
func TestMeteredNodeSparesDeadMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const joinFirst = 5 // datagram type of join message 1
		s := newSites(t, wan, meshtest.Cone, meshtest.Options{Metered: true})
		s.consumer.Crash()
		time.Sleep(6 * time.Minute)
		before := s.edge.Sent()[joinFirst].Datagrams
		time.Sleep(16 * time.Minute)
		if n := s.edge.Sent()[joinFirst].Datagrams - before; n < 1 || n > 4 {
			t.Errorf("%d join handshakes in 16 minutes, want one for each of its addresses", n)
		}
		s.WaitFor(30*time.Second, "the member to be back", allAlive(s.hub, s.edge, s.consumer.Restart()))
	})
}

func TestRelayGetsNewAddress(t *testing.T) {
	for _, lag := range []time.Duration{0, 6 * time.Second} { // delay until DNS returns the new address
		t.Run(lag.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var at atomic.Pointer[netip.Addr]
				first := netip.MustParseAddr("192.0.2.2")
				at.Store(&first)
				s := newSites(t, wan, meshtest.Symmetric, meshtest.Options{
					JoinAddress: []string{"hub.test"},
					Resolve:     func(context.Context, string) ([]netip.Addr, error) { return []netip.Addr{*at.Load()}, nil },
				})
				conn := echoStream(t, s.consumer, s.edge)
				idleSession(t, conn, 10*time.Second, time.Minute)

				s.hub.Crash()
				hub := s.Start("hub", meshtest.Options{Relay: mesh.RelayOn, StateDir: s.hub.Dir})
				time.AfterFunc(lag, func() { at.Store(new(hub.Addr.Addr())) })
				_, _ = conn.Write([]byte("request"))
				time.Sleep(2 * time.Second)
				took := s.WaitFor(lag+12*time.Second, "a path", func() bool { return strings.HasPrefix(path(s.consumer, s.edge), "via") })
				t.Logf("a path after %v", took+2*time.Second)
				timeFirstByte(t, s.consumer, s.edge)
			})
		})
	}
}

// A lossy link causes duplicate packets and loss reports only while data flows. A metered link gets no duplicates.
func TestLossCostsOnlyWhileBusy(t *testing.T) {
	const probe, data = 8, 4 // datagram types
	for _, metered := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newSites(t, wan, meshtest.Cone, meshtest.Options{Metered: metered})
			conn := echoStream(t, s.consumer, s.edge)
			idleSession(t, conn, 10*time.Second, 30*time.Second)

			s.SetLink(s.consumer, s.edge, meshtest.Link{Delay: wan.Delay, Loss: 0.05})
			const requests = 600
			before := s.consumer.Sent()
			for range requests {
				roundTrip(t, conn, 20)
			}
			busy := s.consumer.Sent()
			if each := float64(busy[data].Datagrams-before[data].Datagrams) / requests; each > 2.2 == metered {
				t.Errorf("metered %v: %.1f datagrams per request, want more than 2.2 only if not metered", metered, each)
			}

			idleSession(t, conn, 10*time.Second, 100*time.Second)
			if n := s.consumer.Sent()[probe].Datagrams - busy[probe].Datagrams; n > 50 {
				t.Errorf("metered %v: %d probes in 100s of idling, want at most 50", metered, n)
			}
		})
	}
}
