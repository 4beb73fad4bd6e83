package plane_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/plane"
)

func TestGossipIsNotRepeatedIntoALongQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var left []int
		to := identity.NodeID{2}
		p := plane.New(plane.Config{Self: identity.NodeID{1}, Send: func(_ identity.NodeID, _ plane.Kind, packet []byte, _ bool) error {
			left = append(left, len(packet))
			return nil
		}})
		send := func(sizes ...int) {
			for _, size := range sizes {
				if _, err := p.Gossip().WriteTo(make([]byte, size), plane.Addr{ID: to}); err != nil {
					t.Fatal(err)
				}
			}
		}
		p.SetNumbered(to, true)
		p.DropGossipRepeats(to)
		send(300, 62, 62, 300, 310, 310)
		time.Sleep(2 * time.Second)
		send(310, 310)
		time.Sleep(time.Minute) // the queue is gone
		send(320, 320)
		if want := []int{300, 62, 62, 310, 310, 320, 320}; !slices.Equal(left, want) {
			t.Errorf("these sizes have left: %v; want %v", left, want)
		}
	})
}
