package takeover

import (
	"cmp"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const (
	// maxAsked is the maximum number of hosts in a round. If there are more, the later hosts wait until the
	// first ones have had their turn.
	maxAsked = 16
	// freshSilence is how long after a round its silent hosts are known to be silent. New rounds need not wait
	// for them during that time.
	freshSilence = 2 * time.Second
)

// round holds the current round, and tracks which hosts are silent. The zero value is a finished round.
type round struct {
	number      uint64
	began, ends time.Duration
	asked       []identity.NodeID
	responded   []identity.NodeID
	hasTimedOut bool // the timeout has passed, and the hosts that did not respond have been added to silent

	silent     map[identity.NodeID]registry.StandbyHost // each silent host's record at the time when it did not respond
	freshUntil time.Duration                            // see freshSilence
}

// begin begins the next round.
func (r *round) begin(now, limit time.Duration, hosts []registry.StandbyHost) {
	r.number++
	r.began = now
	r.ends = now + limit
	r.asked = nil
	r.responded = nil
	r.hasTimedOut = false

	rank := func(h registry.StandbyHost) int {
		switch {
		case dials(h) && !r.isSilent(h.Node):
			return 0
		case h.IsAlive:
			return 1
		}
		return 2
	}
	hosts = slices.SortedFunc(slices.Values(hosts), func(a, b registry.StandbyHost) int { return cmp.Or(rank(a)-rank(b), compareTurns(a, b)) })
	for _, h := range hosts[:min(len(hosts), maxAsked)] {
		r.asked = append(r.asked, h.Node)
	}
}

// updateSilent updates the set of silent hosts. A host is no longer silent if it has published something, or if
// gossip reports that it is back.
func (r *round) updateSilent(now time.Duration, hosts []registry.StandbyHost) {
	isOver := !r.hasTimedOut && now >= r.ends
	silent := map[identity.NodeID]registry.StandbyHost{}
	for _, h := range hosts {
		was, wasSilent := r.silent[h.Node]
		isMissing := isOver && r.isAsked(h.Node) && !r.hasResponded(h.Node)
		isBack := !was.IsAlive && h.IsAlive
		isStillSilent := wasSilent && was.Version == h.Version && !isBack
		if isMissing || isStillSilent {
			silent[h.Node] = h
		}
		if isMissing {
			r.freshUntil = now + freshSilence
		}
	}
	r.silent = silent
	r.hasTimedOut = r.hasTimedOut || isOver
}

func (r *round) recordResponse(number uint64, host identity.NodeID) {
	delete(r.silent, host)
	if number == r.number && !r.hasResponded(host) {
		r.responded = append(r.responded, host)
	}
}

// isSettled reports whether the round need not wait for further responses. The round need not wait for a host
// that was already silent, in two cases: the silence was confirmed within freshSilence, or another host has
// responded. That response would have reported any host that is dialling.
func (r *round) isSettled(now time.Duration) bool {
	if r.hasTimedOut {
		return true
	}
	isSilenceFresh := r.freshUntil != 0 && now <= r.freshUntil
	maySkipSilent := r.hasAnyResponse() || isSilenceFresh
	return !slices.ContainsFunc(r.pending(), func(id identity.NodeID) bool {
		return !r.isSilent(id) || !maySkipSilent
	})
}

func (r *round) pending() []identity.NodeID {
	return slices.DeleteFunc(slices.Clone(r.asked), r.hasResponded)
}

func (r *round) isAsked(id identity.NodeID) bool      { return slices.Contains(r.asked, id) }
func (r *round) hasResponded(id identity.NodeID) bool { return slices.Contains(r.responded, id) }
func (r *round) hasAnyResponse() bool                 { return len(r.responded) > 0 }
func (r *round) hasSilent() bool                      { return len(r.silent) > 0 }

func (r *round) isSilent(id identity.NodeID) bool {
	_, is := r.silent[id]
	return is
}
