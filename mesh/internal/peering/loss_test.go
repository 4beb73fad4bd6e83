package peering_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/peering"
)

// suspectPath is a machine with a session through the relay named ours. It has just sent data that was not
// acknowledged.
type suspectPath struct {
	*peering.Machine
	now      time.Duration
	toLose   map[identity.NodeID]int // number of upcoming probes to drop, by member
	heard    time.Duration
	lostPath bool
}

func newSuspectPath(t *testing.T) *suspectPath {
	var tokens uint64
	d := &suspectPath{Machine: peering.New(func() uint64 { tokens++; return tokens }), now: time.Second}
	d.SetCandidates(ours, []netip.AddrPort{home})
	d.do(d.Want(d.now, ours))
	d.SetRelays(d.now, []identity.NodeID{ours})
	d.SetPace(peer, peering.Resting)
	d.do(d.SetInUse(d.now, peer, true))
	d.run(20 * time.Second)
	if route := d.Status(peer).Route; route.Via != ours {
		t.Fatalf("the path is %v, want the relay", route)
	}
	d.Unanswered(peer, d.now)
	return d
}

func (d *suspectPath) do(effects []peering.Effect) {
	d.lostPath = d.lostPath || slices.ContainsFunc(effects, func(e peering.Effect) bool { return e.Kind == peering.PathDown })
	for _, e := range effects {
		switch {
		case e.Kind != peering.SendRequest:
		case d.toLose[e.Peer] > 0:
			d.toLose[e.Peer]--
		default:
			d.now += ms
			d.do(d.Answer(d.now, e.Peer, e.Route, e.Token))
		}
	}
}

func (d *suspectPath) run(span time.Duration) {
	for end := d.now + span; d.now < end; d.now += ms {
		effects, _ := d.Tick(d.now, func(identity.NodeID) (sent, heard time.Duration) { return 0, d.heard })
		d.do(effects)
	}
}

func TestPathOutlivesRandomLoss(t *testing.T) {
	const all = 1000
	for _, c := range []struct {
		name              string
		toMember, toRelay int // number of probes to drop
		isHeard, isLost   bool
	}{
		{name: "four probes in a row", toMember: 4},
		{name: "one probe to the relay, and data comes", toMember: all, toRelay: 1, isHeard: true},
		{name: "dead member", toMember: all, isLost: true},
		{name: "dead relay, and data comes by another", toMember: all, toRelay: all, isHeard: true, isLost: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newSuspectPath(t)
			d.toLose = map[identity.NodeID]int{peer: c.toMember, ours: c.toRelay}
			d.run(300 * ms)
			if c.isHeard {
				d.heard = d.now
			}
			d.run(710 * ms)

			if d.lostPath != c.isLost {
				t.Errorf("path lost within a second: %v, want %v", d.lostPath, c.isLost)
			}
		})
	}
}

// A slow path gets no extra probes, because its link may be congested.
func TestOnlyAFastPathGetsMoreProbes(t *testing.T) {
	const all = 1000
	for roundTrip, want := range map[time.Duration]int{20 * ms: 5, 200 * ms: 3} {
		d := newSuspectPath(t)
		d.Measured(peer, roundTrip)
		d.toLose = map[identity.NodeID]int{peer: all}
		d.run(990 * ms)
		if got := all - d.toLose[peer]; got != want {
			t.Errorf("%d probes at a round trip of %v, want %d", got, roundTrip, want)
		}
	}
}
