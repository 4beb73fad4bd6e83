package gossip

import (
	"bytes"
	"math"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/serialspan/serialspan/mesh/identity"
)

// These tests check undocumented behaviour of memberlist. See docs/development/libraries.md.

var soloSelf, soloPeer = identity.NodeID{1}, identity.NodeID{2}

// soloList is a real memberlist with our configuration. It acts as its own transport, which records packets
// instead of delivering them.
type soloList struct {
	wiretapEnd
	list *memberlist.Memberlist
	dial func() (net.Conn, error)

	mu   sync.Mutex
	sent [][]byte
}

// startSoloList starts a memberlist. change may be nil.
func startSoloList(t *testing.T, id identity.NodeID, change func(*memberlist.Config)) *soloList {
	t.Helper()
	g, err := New(required(id))
	if err != nil {
		t.Fatal(err)
	}

	s := &soloList{wiretapEnd: wiretapEnd{id: id, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn)}}
	config := g.memberlistConfig()
	config.Transport = s
	if change != nil {
		change(config)
	}

	s.list, err = memberlist.Create(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = s.list.Shutdown()
		time.Sleep(time.Minute) // let outstanding pings time out
	})
	return s
}

func (s *soloList) WriteToAddress(packet []byte, _ memberlist.Address) (time.Time, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sent = append(s.sent, bytes.Clone(packet))
	return time.Now(), nil
}

func (s *soloList) DialAddressTimeout(memberlist.Address, time.Duration) (net.Conn, error) {
	return s.dial()
}

// popSent returns the packets that memberlist has sent since the last call.
func (s *soloList) popSent() [][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	sent := s.sent
	s.sent = nil
	return sent
}

// inject passes a message to memberlist, and waits until it has been handled. No time passes.
func (s *soloList) inject(message []byte) {
	s.packets <- &memberlist.Packet{Buf: message, From: &net.UDPAddr{}, Timestamp: time.Now()}
	synctest.Wait()
}

func (s *soloList) injectAlive(order uint32, record string) {
	s.inject(aliveMessage(Record{ID: soloPeer, Order: order}, []byte(record), tappedAddress(soloPeer)))
}

// peerRecord returns the record of soloPeer, or "" if memberlist does not list it.
func (s *soloList) peerRecord() string {
	for _, node := range s.list.Members() {
		if node.Name == soloPeer.String() {
			return string(node.Meta)
		}
	}
	return ""
}

// TestAnyHigherIncarnationIsAccepted sends alive messages whose incarnations jump, as Record.Order does.
// memberlist must accept each higher number, however large the step, and no other number.
func TestAnyHigherIncarnationIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSoloList(t, soloSelf, nil)
		for _, step := range []struct {
			order        uint32
			record, want string
		}{
			{1000, "first", "first"},
			{1001, "next", "next"},
			{1001, "equal", "next"},
			{1 << 20, "jump", "jump"},
			{1002, "lower", "jump"},
			{math.MaxUint32, "highest", "highest"},
			{1, "wrapped", "highest"},
		} {
			s.injectAlive(step.order, step.record)
			if got := s.peerRecord(); got != step.want {
				t.Errorf("after incarnation %d, the record is %q, want %q", step.order, got, step.want)
			}
		}
	})
}

// TestLeaveMessageDropsMember injects a dead message in a member's own name. memberlist must drop the member
// immediately and send it nothing more, until the member returns with a newer record.
func TestLeaveMessageDropsMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSoloList(t, soloSelf, nil)
		wantRecord := func(after, want string) {
			t.Helper()
			if got := s.peerRecord(); got != want {
				t.Fatalf("after %s, the member's record is %q, want %q", after, got, want)
			}
		}
		s.injectAlive(7, "leaving")
		wantRecord("its alive message", "leaving")

		s.inject(leaveMessage(Record{ID: soloPeer, Order: 7}))
		wantRecord("the leave message", "")
		s.injectAlive(7, "leaving")
		wantRecord("a late copy of its alive message", "")

		s.popSent()
		time.Sleep(2 * probeInterval)
		if sent := s.popSent(); len(sent) > 0 {
			t.Errorf("memberlist sent %d packets to a member that has left, want 0", len(sent))
		}

		s.injectAlive(8, "restarted")
		wantRecord("its restart", "restarted")
	})
}

// fillingDelegate uses every byte that memberlist offers for broadcasts.
type fillingDelegate struct{ memberlist.Delegate }

// GetBroadcasts returns two frames, because a single one would be sent without the compound header.
func (fillingDelegate) GetBroadcasts(overhead, limit int) [][]byte {
	return [][]byte{{0}, make([]byte, limit-1-2*overhead)}
}

// TestFullPacketsFit fills memberlist's gossip packets, pings and acks with broadcasts. Each must still fit
// into MaxPacket when it is encrypted.
func TestFullPacketsFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSoloList(t, soloSelf, func(c *memberlist.Config) { c.Delegate = fillingDelegate{c.Delegate} })
		s.injectAlive(1, "record")
		s.inject(ping(soloSelf, soloPeer, tappedAddress(soloPeer)))
		time.Sleep(3 * probeInterval)

		largest := map[byte]int{} // by the type of the packet's first message
		for _, packet := range s.popSent() {
			kind := messagesIn(packet)[0][0]
			largest[kind] = max(largest[kind], len(packet))
		}

		for _, kind := range []byte{typeUser, typePing, typeAck} {
			if largest[kind] < packetBudget {
				t.Errorf("the largest packet of type %d has %d bytes, want a full one of at least %d", kind, largest[kind], packetBudget)
			}
		}
		for kind, size := range largest {
			if size+sealOverhead > MaxPacket {
				t.Errorf("an encrypted packet of type %d has %d bytes, want at most %d", kind, size+sealOverhead, MaxPacket)
			}
		}
	})
}

// TestJoinConnectsOnce lets memberlist's Join succeed, fail and time out. It must ask for only one stream,
// because Gossip.Join can cancel only the stream that it has prepared.
func TestJoinConnectsOnce(t *testing.T) {
	for _, row := range []struct {
		name     string
		serve    func(peer *wiretapEnd, stream net.Conn)
		succeeds bool
	}{
		{"the peer responds", func(peer *wiretapEnd, stream net.Conn) { peer.streams <- stream }, true},
		{"the stream is closed", func(_ *wiretapEnd, stream net.Conn) { _ = stream.Close() }, false},
		{"the peer is silent", func(*wiretapEnd, net.Conn) {}, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startSoloList(t, soloSelf, nil)
				peer := startSoloList(t, soloPeer, nil)

				var dials atomic.Int32
				s.dial = func() (net.Conn, error) {
					dials.Add(1)
					near, far := net.Pipe()
					row.serve(&peer.wiretapEnd, far)
					return near, nil
				}

				address := netip.AddrPortFrom(tappedAddress(soloPeer), port)
				_, err := s.list.Join([]string{soloPeer.String() + "/" + address.String()})
				if (err == nil) != row.succeeds {
					t.Errorf("Join returned the error %v, want success to be %v", err, row.succeeds)
				}

				time.Sleep(time.Minute) // a retry in the background would count too
				if got := dials.Load(); got != 1 {
					t.Errorf("memberlist connected %d times, want once", got)
				}
			})
		})
	}
}
