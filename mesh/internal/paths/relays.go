package paths

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/plane"
	"github.com/serialspan/serialspan/mesh/internal/quota"
	"github.com/serialspan/serialspan/mesh/roster"
)

// RelayMode says whether this node passes messages on for members that cannot reach each
// other.
type RelayMode int

const (
	// RelayAuto: it does as soon as it has direct paths to two members.
	RelayAuto RelayMode = iota
	// RelayOn: it always does.
	RelayOn
	// RelayOff: it never does.
	RelayOff
)

// These limit the traffic that we relay from one member to another. The limit is more than a serial device
// ever needs, and leaves most of an uplink to others.
const (
	relayRate  = 1 << 20 // bytes per second
	relayBurst = 1 << 19 // bytes
	// maxRelayPairs bounds the pairs that are counted. A new pair replaces the one that was silent longest.
	maxRelayPairs = 1024
)

// relays passes messages on for other members, and chooses the members that do so for this node.
type relays struct {
	*base
	self      *Self
	core      *core
	forwarder forwarder
}

// forwarder counts what this node passes on. wireguard-go's goroutines use it, so its lock is
// a leaf and held for moments only.
type forwarder struct {
	offered atomic.Bool

	mu    sync.Mutex
	pairs map[relayPair]*relayQuota

	forwarded, limited, refused atomic.Uint64
}

type relayPair struct{ from, to identity.NodeID }

type relayQuota struct {
	quota.Quota
	last time.Duration // when the pair last sent something
}

// allow reports whether a pair may have n bytes passed on now. If so, it counts them.
func (r *forwarder) allow(now time.Duration, pair relayPair, n int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	q := r.pairs[pair]
	if q == nil {
		if r.pairs == nil {
			r.pairs = make(map[relayPair]*relayQuota)
		}
		if len(r.pairs) >= maxRelayPairs {
			r.evictOldest()
		}
		q = &relayQuota{}
		r.pairs[pair] = q
	}
	q.last = now
	return q.Take(now, float64(n), relayRate, relayBurst)
}

func (r *forwarder) evictOldest() {
	var oldest relayPair
	first := true
	for pair, q := range r.pairs {
		if first || q.last < r.pairs[oldest].last {
			oldest = pair
			first = false
		}
	}
	delete(r.pairs, oldest)
}

// forward passes a message of one member on to another. It goes directly or not at all: a
// message takes one relay at most. passOn runs on wireguard-go's goroutine.
func (rs *relays) forward(from, to identity.NodeID, message []byte) {
	switch {
	case !rs.forwarder.offered.Load() || to == rs.cfg.Self || to == from:
		rs.forwarder.refused.Add(1)
	case !rs.forwarder.allow(rs.now(), relayPair{from, to}, len(message)):
		rs.forwarder.limited.Add(1)
	case !rs.core.tunnel.IsDirect(to):
		rs.inbox.wantDirect(to) // for the next message
	case rs.core.tunnel.TryRelay(to, byte(plane.Relayed), from, message) == nil:
		rs.forwarder.forwarded.Add(1)
	}
}

// relayCandidate is a member to which this node has a path that goes through no relay.
type relayCandidate struct {
	id          identity.NodeID
	roundTrip   time.Duration
	isHub       bool // this node follows it
	isBehindNAT bool // it is behind a NAT too, so it is a worse home relay
}

// chooseRelays tells peering which members may pass messages on for us: our hubs, and then the fastest.
// With RelayAuto it decides whether we do so for others. mu is held.
func (rs *relays) chooseRelays() {
	var candidates []relayCandidate
	direct := 0
	for _, id := range rs.core.tunnel.Peers() {
		s := rs.core.peering.Status(id)
		if s.Route.IsZero() || s.Route.IsRelay() {
			continue
		}
		direct++
		if member := rs.core.peers[id]; member != nil && member.isRelay {
			candidates = append(candidates, relayCandidate{id: id, roundTrip: s.RoundTrip, isHub: rs.view.Load().Follows(id)})
		}
	}
	slices.SortFunc(candidates, compareRelays)
	rs.core.apply(rs.core.peering.SetRelays(rs.now(), idsOf(candidates)))
	rs.chooseHomeRelays(candidates)
	if rs.cfg.Relay == RelayAuto && direct >= 2 && !rs.self.own.Relay {
		rs.self.own.Relay = true
		rs.forwarder.offered.Store(true)
		rs.callLater(rs.cfg.OnOwn)
	}
}

func compareRelays(a, b relayCandidate) int {
	if a.isHub != b.isHub {
		if a.isHub {
			return -1
		}
		return 1
	}
	if a.isBehindNAT != b.isBehindNAT {
		if a.isBehindNAT {
			return 1
		}
		return -1
	}
	return cmp.Or(cmp.Compare(a.roundTrip, b.roundTrip), a.id.Compare(b.id))
}

func idsOf(all []relayCandidate) []identity.NodeID {
	ids := make([]identity.NodeID, 0, len(all))
	for _, r := range all {
		ids = append(ids, r.id)
	}
	return ids
}

// chooseHomeRelays chooses the best relays outside our NAT, and keeps the paths to them open. Members that
// the NAT does not let in reach us through these relays. mu is held.
func (rs *relays) chooseHomeRelays(candidates []relayCandidate) {
	if rs.cfg.Hub {
		return // a hub is reachable, even behind the 1:1 NAT of a cloud
	}
	hasHub := slices.ContainsFunc(candidates, func(r relayCandidate) bool { return r.isHub })
	var all []relayCandidate
	for _, r := range candidates {
		if hasHub && !r.isHub {
			continue
		}
		// We can't see whether a member in our KubeSpan is outside our NAT. It counts if there is a NAT at all.
		mayBeAcrossNAT := rs.core.peering.Status(r.id).Route.KubeSpan && len(rs.self.observed) > 0
		if !rs.core.peers[r.id].isAcrossNAT && !mayBeAcrossNAT {
			continue
		}
		if signed, ok := rs.cfg.Roster.Get(r.id); ok {
			r.isBehindNAT = len(signed.Record().HomeRelays) > 0
		}
		if slices.Contains(rs.self.homeRelays, r.id) {
			r.roundTrip /= 2 // prefer the present ones: others learn of a change only after a while
		}
		all = append(all, r)
	}
	slices.SortFunc(all, compareRelays)
	limit := roster.MaxHomeRelays
	if rs.cfg.Metered {
		limit = 1
	}
	rs.self.homeRelays = idsOf(all[:min(len(all), limit)])
	// A hub needs keepalives even without NAT: they pass firewalls, and show that this node is alive.
	rs.core.peering.SetKeepalive(slices.Concat(rs.self.homeRelays, rs.view.Load().Hubs))
}
