package tunnel_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
	"github.com/serialspan/serialspan/mesh/internal/peering"
	"github.com/serialspan/serialspan/mesh/internal/tunnel"
	"github.com/serialspan/serialspan/tests/seeds"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const oneWay = 10 * time.Millisecond

type arrival struct {
	from    identity.NodeID
	payload string
	at      time.Duration // time since the start of the test
}

// node is a tunnel on the in-memory network.
type node struct {
	*tunnel.Tunnel
	id      identity.NodeID
	key     identity.WireGuardPrivate
	addr    netip.AddrPort
	sock    *memnet.UDP
	got     chan arrival
	control atomic.Int64
	newKeys atomic.Int64 // number of NeedNewKey calls
	onWant  func(identity.NodeID)
	deliver func(identity.NodeID, byte, []byte)
}

type fixture struct {
	t     *testing.T
	hub   *memnet.Hub
	start time.Time
}

func newFixture(t *testing.T) *fixture {
	cryptotest.SetGlobalRandom(t, seeds.One(t))
	return &fixture{t: t, start: time.Now(), hub: memnet.New(memnet.Config{Link: memnet.Link{Delay: oneWay}})}
}

// node starts node number n. A higher n gives a larger NodeID.
func (f *fixture) node(n byte) *node { return f.nodeWithID(n, identity.NodeID{n}) }

// nodeWithID starts a node with a given NodeID at the address of node number n.
func (f *fixture) nodeWithID(n byte, id identity.NodeID) *node {
	private, err := identity.NewWireGuardPrivate()
	if err != nil {
		f.t.Fatal(err)
	}

	nd := &node{id: id, key: private, got: make(chan arrival, 4096)}
	nd.addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, n}), 51821)
	nd.sock = f.hub.UDP(nd.addr)
	nd.deliver = func(from identity.NodeID, _ byte, payload []byte) {
		select {
		case nd.got <- arrival{from, string(payload), time.Since(f.start)}:
		default:
		}
	}

	nd.Tunnel = tunnel.New(tunnel.Config{
		Self: nd.id, Private: private, Socket: nd.sock,
		Deliver:    func(from identity.NodeID, kind byte, payload []byte) { nd.deliver(from, kind, payload) },
		Control:    func([]byte, netip.AddrPort, netip.Addr, int) { nd.control.Add(1) },
		NeedNewKey: func() { nd.newKeys.Add(1) },
		Handshaking: func(id identity.NodeID) {
			if nd.onWant != nil {
				nd.onWant(id)
			}
		},
	})

	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- nd.Run(ctx) }()
	f.t.Cleanup(func() {
		cancel()
		// A node's socket is closed if a new node takes over its address.
		if err := <-done; err != nil && !errors.Is(err, net.ErrClosed) {
			f.t.Error(err)
		}
		nd.sock.Close()
	})
	return nd
}

func (f *fixture) peer(a, b *node) {
	for _, p := range [][2]*node{{a, b}, {b, a}} {
		if err := p[0].SetPeer(p[1].id, p[1].key.Public()); err != nil {
			f.t.Fatal(err)
		}
	}
}

func route(n *node) peering.Route { return peering.Route{Remote: n.addr} }

func (f *fixture) routes(a, b *node) {
	a.SetRoute(b.id, route(b))
	b.SetRoute(a.id, route(a))
}

func (n *node) send(t *testing.T, to *node, text string) {
	t.Helper()
	if err := n.Send(to.id, 2, []byte(text)); err != nil {
		t.Fatal(err)
	}
}

func (n *node) wait(t *testing.T, within time.Duration) arrival {
	t.Helper()
	select {
	case a := <-n.got:
		return a
	case <-time.After(within):
		t.Fatalf("node %d: nothing arrived within %v", n.id[0], within)
		return arrival{}
	}
}

func TestFirstData(t *testing.T) {
	for _, row := range []struct {
		name     string
		from, to byte
		most     time.Duration
	}{
		{"the smaller NodeID sends", 1, 2, 3 * oneWay},
		// Five one-way trips: handshake request, initiation, response, key confirmation and data.
		{"the larger NodeID sends and asks", 2, 1, 5 * oneWay},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				nodes := map[byte]*node{1: f.node(1), 2: f.node(2)}
				a, b := nodes[row.from], nodes[row.to]
				asked := make(chan struct{}, 10)
				a.onWant = func(identity.NodeID) { asked <- struct{}{} }
				synctest.Wait()
				f.peer(a, b)
				f.routes(a, b)

				a.send(t, b, "hello")
				if row.from > row.to {
					<-asked
					time.Sleep(oneWay) // travel time of the probe that requests a handshake
					b.Initiate(a.id)
				}
				if got := b.wait(t, time.Second); got.payload != "hello" || got.from != a.id || got.at > row.most {
					t.Errorf("got %q from %v after %v; want hello from %v within %v", got.payload, got.from, got.at, a.id, row.most)
				}
			})
		})
	}
}

func TestLargerNodeIDInitiatesAfterTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, b := f.node(1), f.node(2)
		synctest.Wait()
		f.peer(a, b)
		f.routes(a, b)
		b.send(t, a, "hello")
		if got := a.wait(t, 4*time.Second); got.at < 2*time.Second || got.at > 2100*time.Millisecond {
			t.Errorf("first data after %v; want just after 2 s", got.at)
		}
	})
}

// Both sides have data to send, and the larger NodeID gets its route before it learns that the round trip is long.
// Only one side may initiate, because simultaneous handshakes both fail.
func TestInitiationsDoNotCrossOnASlowPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const oneWay = 1500 * time.Millisecond
		f := newFixture(t)
		smaller, larger := f.node(1), f.node(2)
		synctest.Wait()
		f.peer(smaller, larger)
		larger.send(t, smaller, "first")
		time.Sleep(3 * time.Second)
		larger.SetRoute(smaller.id, route(smaller))
		time.Sleep(100 * time.Millisecond)
		larger.SetRoundTrip(smaller.id, 2*oneWay)
		time.Sleep(time.Second)
		smaller.SetRoute(larger.id, route(larger))
		smaller.send(t, larger, "second")
		larger.wait(t, 3*oneWay+time.Millisecond)
		smaller.wait(t, oneWay+time.Millisecond)
	})
}

// During an outage, the larger NodeID times out waiting for the smaller one to initiate. When both then get a
// route at the same time, the handshake must complete quickly.
func TestHandshakeAfterAnOutage(t *testing.T) {
	for _, row := range []struct {
		name         string
		smallerSends bool
		most         time.Duration
	}{
		{"both have data", true, 5 * oneWay},
		{"only the larger NodeID has data", false, 300 * time.Millisecond},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				smaller, larger := f.node(1), f.node(2)
				synctest.Wait()
				f.peer(smaller, larger)

				larger.send(t, smaller, "from the larger")
				if row.smallerSends {
					smaller.send(t, larger, "from the smaller")
				}
				time.Sleep(3 * time.Second)

				larger.SetRoundTrip(smaller.id, 2*oneWay)
				f.routes(smaller, larger)
				larger.SetRoundTrip(smaller.id, 2*oneWay) // this happens after every probe response
				smaller.wait(t, row.most)
			})
		})
	}
}

func TestBothSendAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, b := f.node(1), f.node(2)
		b.onWant = func(identity.NodeID) {}
		synctest.Wait()
		f.peer(a, b)
		f.routes(a, b)
		a.send(t, b, "from a")
		b.send(t, a, "from b")
		if got := b.wait(t, time.Second); got.at > 3*oneWay {
			t.Errorf("a's data took %v, want at most %v", got.at, 3*oneWay)
		}
		if got := a.wait(t, time.Second); got.at > 4*oneWay {
			t.Errorf("b's data took %v, want at most %v", got.at, 4*oneWay)
		}
	})
}

// Every handshake message arrives twice, as it would on two paths. Both sides must still end up with the same
// keys.
func TestHandshakeOnTwoPaths(t *testing.T) {
	for range 200 {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			a, b := f.node(1), f.node(2)
			synctest.Wait()
			f.peer(a, b)
			for _, way := range [][2]*node{{a, b}, {b, a}} {
				f.hub.SetDirection(memnet.UDPAddr(way[0].addr), memnet.UDPAddr(way[1].addr), memnet.Link{Delay: oneWay, Twice: 1})
			}
			f.routes(a, b)

			a.send(t, b, "from a")
			if got := b.wait(t, time.Second); got.at > 3*oneWay {
				t.Errorf("a's data took %v, want at most %v", got.at, 3*oneWay)
			}
			b.send(t, a, "from b")
			a.wait(t, time.Second)
			a.send(t, b, "again")
			b.wait(t, time.Second)
		})
	}
}

// Only the responder has data, so the initiator confirms the new key with a single keepalive. If that is lost, the
// next handshake request must resend it, instead of waiting 5 s for a new handshake.
func TestConfirmationLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, b := f.node(1), f.node(2)
		synctest.Wait()
		f.peer(a, b)
		f.routes(a, b)
		cut := func(down bool) {
			f.hub.SetDirection(memnet.UDPAddr(a.addr), memnet.UDPAddr(b.addr), memnet.Link{Delay: oneWay, Down: down})
		}

		b.send(t, a, "hello")
		synctest.Wait()
		a.Initiate(b.id)
		time.Sleep(oneWay / 2) // the initiation is now in flight
		cut(true)
		time.Sleep(200 * time.Millisecond)
		cut(false)
		if lost := f.hub.Stats().Lost; lost != 1 || len(a.got) > 0 {
			t.Fatalf("%d packets were lost and %d arrived, want the keepalive lost and no data", lost, len(a.got))
		}

		a.Initiate(b.id)
		if got := a.wait(t, 3*oneWay); got.payload != "hello" {
			t.Errorf("got %q, want \"hello\"", got.payload)
		}
	})
}

// The initiation or the response is lost, or the route comes up late. In each case, the handshake must complete
// without waiting 5 s for WireGuard's retry.
func TestHandshakePacketsLost(t *testing.T) {
	for _, row := range []struct {
		name string
		lose func(f *fixture, a, b *node, down bool)
	}{
		{"initiation", func(f *fixture, a, b *node, down bool) {
			f.hub.SetDirection(memnet.UDPAddr(a.addr), memnet.UDPAddr(b.addr), memnet.Link{Delay: oneWay, Down: down})
		}},
		{"response", func(f *fixture, a, b *node, down bool) {
			f.hub.SetDirection(memnet.UDPAddr(b.addr), memnet.UDPAddr(a.addr), memnet.Link{Delay: oneWay, Down: down})
		}},
		{"route is late", func(f *fixture, a, b *node, down bool) {
			if down {
				a.SetRoute(b.id, peering.Route{})
			} else {
				a.SetRoute(b.id, route(b))
			}
		}},
	} {
		for _, lostFor := range []time.Duration{50 * time.Millisecond, 350 * time.Millisecond, 1200 * time.Millisecond} {
			t.Run(fmt.Sprintf("%s for %v", row.name, lostFor), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newFixture(t)
					a, b := f.node(1), f.node(2)
					synctest.Wait()
					f.peer(a, b)
					f.routes(a, b)

					row.lose(f, a, b, true)
					a.send(t, b, "hello")
					time.Sleep(lostFor)
					row.lose(f, a, b, false)

					got := b.wait(t, 4*time.Second)
					if most := 4*lostFor + 200*time.Millisecond; got.at > most {
						t.Errorf("first data after %v; want within %v", got.at, most)
					}
					if row.name == "response" && b.Stats().AnsweredRepeats.Load() == 0 {
						t.Error("the stored response was not used")
					}
				})
			})
		}
	}
}

// An attacker who captures and replays an initiation gets no response.
func TestReplayedInitiationIsNotAnsweredToTheStranger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, b := f.node(1), f.node(2)
		tapped := f.hub.UDP(netip.MustParseAddrPort("203.0.113.9:9"))
		defer tapped.Close()
		synctest.Wait()
		f.peer(a, b)
		b.SetRoute(a.id, route(a))
		a.SetRoute(b.id, peering.Route{Remote: tapped.LocalAddr()}) // let the attacker capture the initiation

		a.send(t, b, "hello")
		buf := make([]byte, 2000)
		n, _, _, _, err := tapped.ReadFrom(buf)
		if err != nil {
			t.Fatal(err)
		}
		recorded := bytes.Clone(buf[:n])

		for range 10 {
			if err := tapped.WriteTo(recorded, b.addr, netip.Addr{}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
		}

		tapped.SetReadDeadline(time.Now().Add(time.Second))
		for {
			n, from, _, _, err := tapped.ReadFrom(buf)
			if err != nil {
				break
			}
			if from == b.addr {
				t.Fatalf("b answered a stranger with %d bytes of type %d", n, buf[0])
			}
		}
	})
}

func TestNewKeyReplacesTheOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, b := f.node(1), f.node(2)
		synctest.Wait()
		f.peer(a, b)
		f.routes(a, b)
		a.send(t, b, "before")
		b.wait(t, time.Second)

		restarted := f.node(1) // same NodeID and address, new WireGuard key
		synctest.Wait()
		restarted.onWant = func(identity.NodeID) {}
		if err := b.SetPeer(restarted.id, restarted.key.Public()); err != nil {
			t.Fatal(err)
		}
		if err := restarted.SetPeer(b.id, b.key.Public()); err != nil {
			t.Fatal(err)
		}
		restarted.SetRoute(b.id, route(b))

		begin := time.Since(f.start)
		restarted.send(t, b, "after")
		if got := b.wait(t, time.Second); got.payload != "after" || got.at-begin > 3*oneWay {
			t.Errorf("got %q after %v, want \"after\" within %v", got.payload, got.at-begin, 3*oneWay)
		}
	})
}

// A peer that is removed and immediately added again gets two initiations with the same timestamp. The tunnel must
// not mistake this for a clock that went backwards, because a new key would end the sessions with all other peers.
func TestPeerComesAndGoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, b := f.node(1), f.node(2)
		synctest.Wait()

		for range 10 {
			f.peer(a, b)
			a.send(t, b, "hello")
			synctest.Wait()
			a.RemovePeer(b.id)
		}
		if n := a.newKeys.Load(); n > 0 {
			t.Errorf("the tunnel asked for %d new keys, want 0", n)
		}

		f.peer(a, b)
		f.routes(a, b)
		a.send(t, b, "there")
		b.wait(t, 10*time.Second)
	})
}

// A relay sends what it receives back through its own tunnel. It must not block when the queues are full, or
// wireguard-go's goroutines would deadlock.
func TestRelayShapedLoadDoesNotBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, relay, c := f.node(1), f.node(2), f.node(3)
		synctest.Wait()
		f.peer(a, relay)
		f.peer(relay, c)
		f.routes(a, relay)
		f.routes(relay, c)

		var forwarded atomic.Int64
		relay.deliver = func(from identity.NodeID, kind byte, payload []byte) {
			// Send many copies in both directions to keep the queue full.
			for range 8 {
				relay.TrySend(c.id, kind, payload)
				relay.TrySend(a.id, kind, payload)
			}
			forwarded.Add(1)
		}

		payload := bytes.Repeat([]byte("x"), tunnel.MaxPayload)
		for range 5000 {
			if err := a.Send(relay.id, 3, payload); err != nil {
				t.Fatal(err)
			}
			c.TrySend(relay.id, 3, payload)
		}
		time.Sleep(time.Second)
		if forwarded.Load() == 0 {
			t.Fatal("the relay forwarded nothing")
		}

		// The tunnel still works: a datagram gets through in a round trip.
		relay.deliver = func(from identity.NodeID, kind byte, payload []byte) { relay.TrySend(c.id, kind, payload) }
		for len(c.got) > 0 {
			<-c.got
		}
		a.send(t, relay, "still there")
		if got := c.wait(t, time.Second); got.payload != "still there" {
			t.Errorf("got %d bytes; want the new datagram", len(got.payload))
		}
		if relay.Stats().SendQueueFull.Load() == 0 {
			t.Error("the queue never filled, so the test proves nothing")
		}
	})
}

func TestSendErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, b := f.node(1), f.node(2)
		synctest.Wait()
		if err := a.Send(b.id, 1, nil); err != tunnel.ErrNoPeer {
			t.Errorf("Send to an unknown peer = %v, want ErrNoPeer", err)
		}

		f.peer(a, b)
		if err := a.Send(b.id, 1, make([]byte, tunnel.MaxPayload+1)); err != tunnel.ErrTooLong {
			t.Errorf("Send of an oversized payload = %v, want ErrTooLong", err)
		}
		if err := a.SetPeer(identity.NodeID{2, 0, 0, 0, 0, 0, 0, 0, 1}, b.key.Public()); err == nil {
			t.Error("two members with one mesh address were accepted")
		}

		a.RemovePeer(b.id)
		if err := a.Send(b.id, 1, nil); err != tunnel.ErrNoPeer {
			t.Errorf("Send to a removed peer = %v, want ErrNoPeer", err)
		}
	})
}

// WireSize must match the size of the datagrams that are actually sent with a full header.
func TestWireSize(t *testing.T) {
	for _, payload := range []int{200, 1200, 1312, tunnel.MaxPayload} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			a, b := f.node(1), f.node(2)
			synctest.Wait()
			f.peer(a, b)
			f.routes(a, b)
			a.send(t, b, strings.Repeat("x", payload))
			b.wait(t, time.Second)
			if have, want := f.hub.Stats().Largest, tunnel.WireSize(payload); have != want {
				t.Errorf("a payload of %d bytes was sent as %d bytes, want %d", payload, have, want)
			}
		})
	}
}
