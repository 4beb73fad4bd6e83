package agent_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// A member records that a stick on another host was unplugged. Its device report includes the owner's events while
// the owner is online, and only its own events afterwards.
func TestEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		s := newStick()
		s.plug("garage") // plug in before the start, to avoid an event for a new device
		garage := f.start(s.node("garage", nil))
		server := f.start(&node{name: "server", join: []string{garage.addr.String()}})
		f.net.WaitFor(5*time.Second, "the server to resolve the stick", server.resolves("stick"))
		time.Sleep(time.Minute)

		s.plug("")
		time.Sleep(5 * time.Second)
		report := func() []client.EventKind {
			r, err := server.Report(t.Context(), "stick")
			if err != nil || r.Node != "garage" || r.Device != "stick" {
				t.Errorf("Report returned %+v, %v; want the report of stick on garage", r, err)
			}
			return kinds(slices.DeleteFunc(r.Events, func(e client.Event) bool { return e.Code != "" })) // ignore problem events
		}

		if have := kinds(server.Events(0)); !slices.Equal(have, []client.EventKind{client.EventStarted, client.EventJoined, client.EventUnplugged}) {
			t.Errorf("the server's events are %v, want started, joined, unplugged", have)
		}
		if have := report(); !slices.Equal(have, []client.EventKind{client.EventStarted, client.EventStarted, client.EventJoined, client.EventUnplugged}) {
			t.Errorf("the report with the owner online has %v, want started, started, joined, unplugged", have)
		}
		if all := server.Reports(t.Context()); len(all) != 1 || len(all[garage.Status().ID]) != 1 || all[garage.Status().ID][0].Hour == nil {
			t.Errorf("Reports returned %+v, want one device on garage with its hourly traffic", all)
		}

		garage.crash()
		time.Sleep(2 * time.Minute)
		if have := report(); !slices.Equal(have, []client.EventKind{client.EventStarted, client.EventJoined, client.EventUnplugged, client.EventLost}) {
			t.Errorf("the report with the owner offline has %v, want started, joined, unplugged, lost", have)
		}
	})
}

// stallingClock blocks one journal update, to simulate an agent that is starved of CPU time.
type stallingClock struct {
	hostClock
	stall atomic.Int64
}

func (c *stallingClock) Wall() int64 {
	time.Sleep(time.Duration(c.stall.Swap(0)))
	return c.hostClock.Wall()
}

// An unplugged stick is recorded within five seconds, even shortly after the agent has stalled.
func TestEventsAfterAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, s, clock := newClusterFixture(t, meshtest.Link{}), newStick(), &stallingClock{hostClock: hostClock{hasBattery: true}}
		garage := s.node("garage", nil)
		garage.clock = clock
		f.start(garage)
		s.plug("garage")
		time.Sleep(time.Minute)

		clock.stall.Store(int64(3 * time.Second))
		for clock.stall.Load() != 0 {
			time.Sleep(time.Second)
		}
		time.Sleep(5 * time.Second)

		s.plug("")
		time.Sleep(5 * time.Second)
		if have := kinds(garage.Events(0)); !slices.Contains(have, client.EventUnplugged) {
			t.Errorf("the events are %v, want unplugged among them", have)
		}
	})
}

func kinds(events []client.Event) (all []client.EventKind) {
	for _, e := range events {
		all = append(all, e.Kind)
	}
	return all
}
