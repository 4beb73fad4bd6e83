package gossip

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Some members open many streams and send nothing. Each member is limited to a few streams, and after minServeTime
// those can be evicted to make room for other members.
func TestServedStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newVetted(t)
		open := func(from byte) *trackedConn {
			near, far := net.Pipe()
			t.Cleanup(func() { _ = near.Close(); _ = far.Close() })
			return g.transport.serve(identity.NodeID{9, from}, near)
		}
		count := func() int {
			g.transport.mu.Lock()
			defer g.transport.mu.Unlock()
			return len(g.transport.open)
		}

		for from := range byte(maxServed / maxServedMember) {
			for range maxServedMember {
				if open(from) == nil {
					t.Fatalf("member %d was refused a stream below its limit of %d", from, maxServedMember)
				}
			}
			if open(from) != nil {
				t.Errorf("member %d got more than %d streams", from, maxServedMember)
			}
		}
		if open(99) != nil {
			t.Errorf("more than %d streams are open", maxServed)
		}

		time.Sleep(minServeTime)
		if open(99) == nil {
			t.Errorf("a new member was still refused a stream after %v", minServeTime)
		}
		if n := count(); n != maxServed {
			t.Errorf("%d streams are open, want %d", n, maxServed)
		}

		time.Sleep(2 * streamTimeout)
		synctest.Wait()
		if n := count(); n > 0 {
			t.Errorf("%d streams are open after the timeout, want 0", n)
		}
	})
}

// sentPackets counts the packets that are written to it.
type sentPackets struct {
	net.PacketConn
	count int
}

func (s *sentPackets) WriteTo(p []byte, _ net.Addr) (int, error) {
	s.count++
	return len(p), nil
}

func TestOnlySuspectsAreTold(t *testing.T) {
	for name, test := range map[string]struct {
		state     State
		suspected uint32
		want      int
	}{
		"suspect":         {Alive, 5, 2},
		"never suspected": {Alive, 0, 0},
		"has refuted":     {Alive, 4, 0},
		"has left":        {Left, 5, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, sent := newVetted(t), &sentPackets{}
			g.transport.cfg.Packets = sent
			m := g.members[vetAlive]
			m.state, m.suspectedOrder = test.state, test.suspected

			for range 4 {
				g.transport.tellSuspect(vetAlive)
				g.transport.tellSuspect(vetUnknown)
				time.Sleep(repairInterval / 2)
			}
			if sent.count != test.want {
				t.Errorf("%s: %d packets in two intervals, want %d", name, sent.count, test.want)
			}
		})
	}
}
