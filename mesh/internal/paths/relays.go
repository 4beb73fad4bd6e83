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

// RelayMode selects whether this host forwards messages for members that cannot reach each other.
type RelayMode int

const (
	// RelayAuto makes this host a relay as soon as it has direct paths to two members.
	RelayAuto RelayMode = iota
	// RelayOn always makes this host a relay.
	RelayOn
	// RelayOff never makes this host a relay.
	RelayOff
)

// These constants limit the traffic that we relay from one member to another. The limit is more than a
// serial device ever needs, and leaves most of an uplink free for other traffic.
const (
	relayRate  = 1 << 20 // bytes per second
	relayBurst = 1 << 19 // bytes
	// maxRelayPairs is the maximum number of tracked pairs of members. When the table is full, a new
	// pair replaces the pair that has been silent for longest.
	maxRelayPairs = 1024
)

// relays forwards messages for other members, and chooses the members that act as relays for this host.
type relays struct {
	*base
	self      *Self
	core      *core
	forwarder forwarder
}

// forwarder limits and counts the messages that this host relays. wireguard-go's goroutines use it, so
// its lock is held only briefly, and no other lock is acquired under it.
type forwarder struct {
	offered atomic.Bool // this host is willing to relay

	mu    sync.Mutex
	pairs map[relayPair]*relayQuota

	forwarded, limited, refused atomic.Uint64
}

type relayPair struct{ from, to identity.NodeID }

type relayQuota struct {
	quota.Quota
	last time.Duration // when the pair last sent something
}

// allow reports whether n bytes may be forwarded for a pair now. If so, it deducts them from the pair's
// quota.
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

// forward forwards a message from one member to another. It needs a direct path to the receiver, because
// a message may pass through at most one relay. It runs on wireguard-go's goroutine, so it must not
// block.
func (rs *relays) forward(from, to identity.NodeID, message []byte) {
	switch {
	case !rs.forwarder.offered.Load() || to == rs.cfg.Self || to == from:
		rs.forwarder.refused.Add(1)
	case !rs.forwarder.allow(rs.now(), relayPair{from, to}, len(message)):
		rs.forwarder.limited.Add(1)
	case !rs.core.tunnel.IsDirect(to):
		rs.inbox.wantDirect(to) // drop this message, and search for a path for the next one
	case rs.core.tunnel.TryRelay(to, byte(plane.Relayed), from, message) == nil:
		rs.forwarder.forwarded.Add(1)
	}
}

// relayCandidate is a member that offers to relay, and that this host reaches without a relay.
type relayCandidate struct {
	id          identity.NodeID
	roundTrip   time.Duration
	isHub       bool // the member is one of the hubs that this host follows
	isBehindNAT bool // the member is behind a NAT too, which makes it a worse home relay
}

// chooseRelays tells peering which members to use as relays: our hubs first, and then the fastest other
// members. With RelayAuto, it also decides whether this host becomes a relay. The caller holds mu.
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

// compareRelays sorts hubs first, and then members that are not behind a NAT. Ties are broken by
// round-trip time, and finally by NodeID.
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

// chooseHomeRelays chooses the best relays outside our NAT, and keeps the paths to them open. Members
// that cannot pass our NAT reach us through these relays. The caller holds mu.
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

		// We cannot tell whether a member in our KubeSpan is outside our NAT. Assume that it is, if this
		// host is behind a NAT at all.
		mayBeAcrossNAT := rs.core.peering.Status(r.id).Route.KubeSpan && len(rs.self.observed) > 0
		if !rs.core.peers[r.id].isAcrossNAT && !mayBeAcrossNAT {
			continue
		}

		if signed, ok := rs.cfg.Roster.Get(r.id); ok {
			r.isBehindNAT = len(signed.Record().HomeRelays) > 0
		}
		if slices.Contains(rs.self.homeRelays, r.id) {
			// Prefer the current home relays, because other members take a while to learn of a change.
			r.roundTrip /= 2
		}
		all = append(all, r)
	}

	slices.SortFunc(all, compareRelays)
	limit := roster.MaxHomeRelays
	if rs.cfg.Metered {
		limit = 1
	}
	rs.self.homeRelays = idsOf(all[:min(len(all), limit)])

	// Send keepalives to our hubs even without a NAT. They keep firewalls open, and show that this host
	// is alive.
	rs.core.peering.SetKeepalive(slices.Concat(rs.self.homeRelays, rs.view.Load().Hubs))
}
