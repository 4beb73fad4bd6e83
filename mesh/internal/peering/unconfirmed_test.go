package peering_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/peering"
)

// newGossipingFixture returns a fixture without a session, whose member sends data all the time. The path leads through
// the relay ours, and the relay theirs works too. Both have the given round-trip time.
func newGossipingFixture(pace peering.Pace, roundTrip time.Duration) *fixture {
	f := newFixture()
	f.heardAlways = true
	f.vias = map[identity.NodeID]time.Duration{ours: roundTrip, theirs: roundTrip + ms}
	f.SetRelays(f.now, []identity.NodeID{ours, theirs})
	f.SetPace(peer, pace)
	f.do(f.Want(f.now, peer))
	f.run(20 * time.Second)
	f.log = nil
	return f
}

// A new session leaves a path that has failed in our direction only, as fast as it leaves a silent one.
func TestNewSessionLeavesOneWayPath(t *testing.T) {
	const roundTrip, probeGap = 40 * ms, 250 * ms
	f := newGossipingFixture(peering.Resting, roundTrip)
	delete(f.vias, ours)

	opened := f.now
	f.do(f.SetInUse(f.now, peer, true))
	f.SetDialing(f.now, peer, true)
	f.run(time.Second)

	want := 2*probeGap + roundTrip + ms
	if s := f.Status(peer); s.Route.Via != theirs || s.Since-opened != want {
		t.Errorf("the path is %v since %v (events: %q), want the other relay after %v", s.Route, s.Since-opened, f.log, want)
	}
}

// A late or lost response to a new session's probe neither moves nor ends a path on which data arrives.
func TestNewSessionKeepsWorkingPath(t *testing.T) {
	for name, c := range map[string]struct {
		pace      peering.Pace
		roundTrip time.Duration
		queue     time.Duration // delays all probes of the session
		losesOne  bool
		maxProbes int
	}{
		"healthy":          {pace: peering.Resting, roundTrip: 40 * ms, maxProbes: 1},
		"one probe lost":   {pace: peering.Resting, roundTrip: 40 * ms, losesOne: true, maxProbes: 2},
		"slow path":        {pace: peering.Resting, roundTrip: 600 * ms, queue: 3 * time.Second, maxProbes: 1},
		"metered":          {pace: peering.Metered, roundTrip: 40 * ms, losesOne: true, maxProbes: 1},
		"a new deep queue": {pace: peering.Resting, roundTrip: 40 * ms, queue: 3 * time.Second, maxProbes: 8},
	} {
		t.Run(name, func(t *testing.T) {
			f := newGossipingFixture(c.pace, c.roundTrip)
			f.vias[ours] += c.queue
			f.vias[theirs] += c.queue

			before := f.requests
			f.do(f.SetInUse(f.now, peer, true))
			f.SetDialing(f.now, peer, true)
			opened := f.now
			if c.losesOne {
				f.pending = nil
			}
			f.run(2 * time.Second)
			if probes := f.requests - before; probes > c.maxProbes {
				t.Errorf("sent %d probes, want at most %d", probes, c.maxProbes)
			}

			f.run(5 * time.Second)
			if s := f.Status(peer); s.Route.Via != ours || s.Since >= opened || s.Doubt {
				t.Errorf("the path is %+v (events: %q), want it unchanged", s, f.log)
			}
		})
	}
}

// A session's first data may fill the queue of a thin link, and so delay the probe response. A side that has its
// connection must not probe other routes then, because those probes would make the member give up its path.
func TestConnectedSessionTrustsData(t *testing.T) {
	for side, hasDialled := range map[string]bool{"dialled": true, "accepted": false} {
		t.Run(side, func(t *testing.T) {
			f := newGossipingFixture(peering.Resting, 40*ms)
			f.vias[ours] += 3 * time.Second
			f.vias[theirs] += 3 * time.Second

			before := f.requests
			f.do(f.SetInUse(f.now, peer, true))
			if hasDialled {
				f.SetDialing(f.now, peer, true)
				f.run(40 * ms)
				f.SetDialing(f.now, peer, false)
			}
			f.run(2 * time.Second)
			if probes := f.requests - before; probes != 1 || len(f.log) > 0 {
				t.Errorf("sent %d probes (events: %q), want one probe and no event", probes, f.log)
			}
		})
	}
}
