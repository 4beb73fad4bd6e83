package tunnel_test

import (
	"encoding/binary"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
	"github.com/serialspan/serialspan/mesh/internal/tunnel"
)

// clusterPrefix is the upper half of the fixture's mesh addresses.
var clusterPrefix = identity.ClusterID{}.Prefix().Addr().AsSlice()[:8]

// prefixID is a NodeID whose interface ID equals the cluster's prefix.
var prefixID = identity.NodeID(slices.Concat(clusterPrefix, make([]byte, 8)))

func (n *node) iid() []byte      { return n.id[:8] }
func (n *node) meshAddr() []byte { return slices.Concat(clusterPrefix, n.iid()) }

// fullPacket returns a packet with a full header and the payload "x". An odd hop limit means that the sender
// accepts compact headers.
func fullPacket(source []byte, to *node, hopLimit byte) []byte {
	udp := []byte{0xca, 0x6d, 0xca, 0x6d, 0, 10, 0, 0, 2, 'x'}
	return slices.Concat([]byte{0x60, 0, 0, 0, 0, 10, 17, hopLimit}, source, to.meshAddr(), udp)
}

// compactPacket returns a packet with a compact header, and 16 bytes of source where IPv6 has them.
func compactPacket(source []byte, to *node) []byte {
	return slices.Concat([]byte{0x61, 2, 0, 0, 0, 0, 0, 0}, source, to.iid(), make([]byte, 8))
}

// connect makes two nodes peers, and passes a datagram each way, so that both know which headers the other accepts.
func (f *fixture) connect(a, b *node) {
	f.t.Helper()
	synctest.Wait()
	f.peer(a, b)
	f.routes(a, b)
	a.send(f.t, b, "hello")
	b.wait(f.t, 10*time.Second)
	b.send(f.t, a, "hello")
	a.wait(f.t, 10*time.Second)
}

// wantSender sends a raw packet, and checks to whom the receiver attributes it. With want nil, it must be dropped.
func (f *fixture) wantSender(from, to *node, packet []byte, want *node) {
	f.t.Helper()
	if err := from.SendPacket(packet); err != nil {
		f.t.Fatal(err)
	}
	time.Sleep(time.Second)

	select {
	case got := <-to.got:
		if want == nil || got.from != want.id {
			f.t.Errorf("%x from %v was delivered as coming from %v", packet, from.id, got.from)
		}
	default:
		if want != nil {
			f.t.Errorf("%x from %v was dropped, want it delivered", packet, from.id)
		}
	}
}

// The sizes of the WireGuard message for the payload of wantSize.
const fullSize, compactSize = 192, 160

// wantSize passes a payload of 100 bytes, and checks the size of its WireGuard message.
func (f *fixture) wantSize(from, to *node, want int) {
	f.t.Helper()
	from.SetRate(to.id, 1<<20) // the pacer counts the bytes of each packet
	before, _ := from.Spread(to.id)
	text := strings.Repeat("0123456789", 10)
	from.send(f.t, to, text)
	if got := to.wait(f.t, 10*time.Second); got.payload != text || got.from != from.id {
		f.t.Errorf("got %q from %v, want %q from %v", got.payload, got.from, text, from.id)
	}

	const ipHeaders = 28
	after, _ := from.Spread(to.id)
	if got := (int(after-before) - ipHeaders + 15) / 16 * 16; got != want {
		f.t.Errorf("the message from %v has %d bytes, want %d", from.id, got, want)
	}
}

// WireGuard accepts any source in a peer's prefixes, so wider ones would weaken the first check of the sender.
func TestAllowedPrefixes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		receiver, ordinary, withoutCompact := f.node(1), f.node(2), f.nodeWithID(3, prefixID)
		f.connect(receiver, ordinary)
		f.connect(receiver, withoutCompact)

		prefix := func(addr []byte, bits int) netip.Prefix {
			return netip.PrefixFrom(netip.AddrFrom16([16]byte(addr)), bits)
		}
		want := []netip.Prefix{
			prefix(ordinary.meshAddr(), 128), prefix(slices.Concat(ordinary.iid(), make([]byte, 8)), 64),
			prefix(withoutCompact.meshAddr(), 128),
		}
		slices.SortFunc(want, netip.Prefix.Compare)
		if got := receiver.AllowedPrefixes(t); !slices.Equal(got, want) {
			t.Errorf("the peers have the prefixes %v, want %v", got, want)
		}
	})
}

// The source passes WireGuard's check because it begins with the sender's interface ID.
func TestFullHeaderCannotNameAnotherMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		sender, receiver, victim := f.node(1), f.node(2), f.node(3)
		f.connect(sender, receiver)
		f.connect(receiver, victim)

		f.wantSender(sender, receiver, fullPacket(slices.Concat(sender.iid(), victim.iid()), receiver, 65), nil)
		f.wantSender(sender, receiver, fullPacket(victim.meshAddr(), receiver, 65), nil)
		f.wantSender(sender, receiver, fullPacket(sender.meshAddr(), receiver, 65), sender)
	})
}

// The source passes WireGuard's check because it is the sender's mesh address. In a compact header, it names the member
// whose interface ID equals the cluster's prefix.
func TestCompactHeaderCannotNameAnotherMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		sender, receiver, victim, other := f.node(1), f.node(2), f.nodeWithID(3, prefixID), f.node(4)
		f.connect(sender, receiver)
		f.connect(receiver, victim)
		f.connect(receiver, other)

		f.wantSender(sender, receiver, compactPacket(sender.meshAddr(), receiver), nil)
		f.wantSender(sender, receiver, compactPacket(slices.Concat(other.iid(), sender.iid()), receiver), nil)
		f.wantSender(sender, receiver, compactPacket(slices.Concat(sender.iid(), other.iid()), receiver), sender)
	})
}

// A member whose interface ID equals the cluster's prefix must work with full headers. If it had a /64, it would
// receive the packets for every address that WireGuard has not assigned.
func TestInterfaceIDEqualsTheClusterPrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, odd, absent := f.node(1), f.nodeWithID(2, prefixID), f.node(3)
		f.connect(a, odd)
		f.wantSize(a, odd, fullSize)
		f.wantSize(odd, a, fullSize)

		before := a.sock.SentByType()
		f.wantSender(a, odd, fullPacket(a.meshAddr(), absent, 65), nil)
		if after := a.sock.SentByType(); !reflect.DeepEqual(after, before) {
			t.Errorf("a packet for an unassigned address changed the counters from %v to %v, want nothing sent", before, after)
		}
	})
}

func TestHeaderFollowsThePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, b := f.node(1), f.node(2)
		synctest.Wait()
		f.peer(a, b)
		f.routes(a, b)

		f.wantSize(a, b, fullSize) // b has announced nothing yet
		f.wantSender(b, a, fullPacket(b.meshAddr(), a, 64), b)
		f.wantSize(a, b, fullSize)

		f.wantSize(b, a, compactSize)
		f.wantSize(a, b, compactSize)
	})
}

// A peer that was removed as idle has not restarted, and still sends compact headers.
func TestCompactHeadersAfterRemovalOfAPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, b, c := f.node(1), f.node(2), f.node(3)
		f.connect(a, b)
		f.connect(a, c)

		a.RemovePeer(b.id)
		f.wantSender(b, a, compactPacket(slices.Concat(b.iid(), b.iid()), a), nil)
		f.wantSize(c, a, compactSize)

		f.peer(a, b)
		f.routes(a, b)
		f.wantSize(a, b, fullSize)
		f.wantSize(b, a, compactSize)
		f.wantSize(a, b, compactSize)
	})
}

// A new key may belong to an older version. A packet of the previous process that arrives late must not announce
// support on its behalf.
func TestFullHeaderAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, b := f.node(1), f.node(2)
		f.connect(a, b)
		f.wantSize(a, b, compactSize)

		f.hub.SetDirection(memnet.UDPAddr(b.addr), memnet.UDPAddr(a.addr), memnet.Link{Delay: time.Second})
		b.send(t, a, "a late packet with a compact header")
		synctest.Wait()
		restarted := f.nodeWithID(3, b.id)
		synctest.Wait()
		f.peer(a, restarted)
		f.routes(a, restarted)

		f.wantSize(a, restarted, fullSize)
		time.Sleep(2 * time.Second)
		if len(a.got) > 0 {
			t.Fatalf("%q was delivered, want the previous key's packet dropped", (<-a.got).payload)
		}
		f.wantSize(a, restarted, fullSize)

		f.wantSize(restarted, a, compactSize)
		f.wantSize(a, restarted, compactSize)
	})
}

// WireSize is the limit on which splitting and MTU probes rely, so a compact header must never exceed it.
func TestLongDatagramsWithCompactHeaders(t *testing.T) {
	for _, row := range []struct {
		name          string
		isSplit       bool
		payload, want int
	}{
		{"a full QUIC packet", false, 1200, tunnel.WireSize(1200) - 32},
		{"the longest payload", false, tunnel.MaxPayload, 1424},
		{"the longest whole payload", true, tunnel.MaxWhole, tunnel.WireSize(tunnel.MaxWhole) - 32},
		{"halves", true, tunnel.MaxPayload, 752},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				a, b := f.node(1), f.node(2)
				f.connect(a, b)
				a.SetHalves(b.id, row.isSplit)

				var payload []byte
				for i := range uint16(row.payload) {
					payload = binary.BigEndian.AppendUint16(payload, i)
				}
				text := string(payload[:row.payload])
				a.send(t, b, text)

				if got := b.wait(t, time.Second); got.payload != text {
					t.Errorf("got %x, want %x", got.payload, text)
				}
				if got := f.hub.Stats().Largest; got != row.want {
					t.Errorf("the longest message has %d bytes, want %d", got, row.want)
				}
			})
		})
	}
}
