package plane_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/plane"
)

func TestProbeLoopIsSilenced(t *testing.T) {
	for name, test := range map[string]struct {
		between func(p *plane.Plane, to identity.NodeID) // runs before each round
		left    int                                      // how many of the 20 packets must be sent
	}{
		"a loop":            {func(*plane.Plane, identity.NodeID) {}, 12},
		"a stream is read":  {func(p *plane.Plane, to identity.NodeID) { p.StreamMoved(to, 0) }, 20},
		"a write goes on":   {func(p *plane.Plane, to identity.NodeID) { p.StreamMoved(to, 1) }, 20},
		"rounds are seldom": {func(*plane.Plane, identity.NodeID) { time.Sleep(5 * time.Second) }, 20},
	} {
		synctest.Test(t, func(t *testing.T) {
			to, left := identity.NodeID{2}, 0
			p := plane.New(plane.Config{Self: identity.NodeID{1}, Send: func(identity.NodeID, plane.Kind, []byte, bool) error {
				left++
				return nil
			}})
			send := func() {
				if _, err := p.QUIC().WriteTo(make([]byte, 32), plane.Addr{ID: to}); err != nil {
					t.Fatal(err)
				}
			}
			p.SetNumbered(to, true)

			for range 10 {
				test.between(p, to)
				send()
				send()
				p.Deliver(to, plane.QUIC, make([]byte, 36))
				time.Sleep(50 * time.Millisecond)
			}
			if left != test.left {
				t.Errorf("%s: %d packets were sent, want %d", name, left, test.left)
			}

			p.StreamMoved(to, 1)
			if send(); left != test.left+1 {
				t.Errorf("%s: the packet after a stream write was not sent", name)
			}
		})
	}
}

// Full packets may be the retransmissions of a transfer, whose acknowledgements must not be withheld. But they can loop too.
func TestStalledTransferIsSilencedOnlyLate(t *testing.T) {
	for name, size := range map[string]struct{ sent, received int }{"the receiver": {32, 1200}, "the sender": {1200, 36}} {
		synctest.Test(t, func(t *testing.T) {
			to, began, isSent := identity.NodeID{2}, time.Now(), true
			p := plane.New(plane.Config{Self: identity.NodeID{1}, Send: func(identity.NodeID, plane.Kind, []byte, bool) error {
				isSent = true
				return nil
			}})
			p.SetNumbered(to, true)

			for isSent && time.Since(began) < time.Minute {
				p.Deliver(to, plane.QUIC, make([]byte, size.received))
				time.Sleep(50 * time.Millisecond)
				isSent = false
				for range 2 {
					if _, err := p.QUIC().WriteTo(make([]byte, size.sent), plane.Addr{ID: to}); err != nil {
						t.Fatal(err)
					}
				}
			}
			if took := time.Since(began); took < 10*time.Second || took > 11*time.Second {
				t.Errorf("%s became silent after %v, want 10s", name, took)
			}
		})
	}
}
