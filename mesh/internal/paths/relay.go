package paths

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/plane"
	"github.com/serialspan/serialspan/mesh/internal/probe"
	"github.com/serialspan/serialspan/mesh/internal/quota"
	"github.com/serialspan/serialspan/mesh/peering"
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

// What one member may have passed on to another: more than a serial device ever needs,
// and little enough to leave most of an uplink to others.
const (
	relayRate  = 1 << 20 // bytes per second
	relayBurst = 1 << 19 // bytes
	// maxRelayPairs bounds the pairs that are counted. The one that was silent longest
	// makes room.
	maxRelayPairs = 1024
)

// relay counts what this node passes on. wireguard-go's goroutines use it, so its lock is
// a leaf and held for moments only.
type relay struct {
	offered atomic.Bool

	mu    sync.Mutex
	pairs map[relayPair]*relayQuota

	passed, limited, refused atomic.Uint64
}

type relayPair struct{ from, to identity.NodeID }

type relayQuota struct {
	quota.Quota
	last time.Duration // when the pair last sent something
}

// allow reports whether a pair may have n bytes passed on now. If so, it counts them.
func (r *relay) allow(now time.Duration, pair relayPair, n int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	q := r.pairs[pair]
	if q == nil {
		if r.pairs == nil {
			r.pairs = make(map[relayPair]*relayQuota)
		}
		if len(r.pairs) >= maxRelayPairs {
			r.makeRoom()
		}
		q = &relayQuota{}
		r.pairs[pair] = q
	}
	q.last = now
	return q.Take(now, float64(n), relayRate, relayBurst)
}

func (r *relay) makeRoom() {
	var oldest relayPair
	first := true
	for pair, q := range r.pairs {
		if first || q.last < r.pairs[oldest].last {
			oldest, first = pair, false
		}
	}
	delete(r.pairs, oldest)
}

// passOn passes a message of one member on to another. It goes directly or not at all: a
// message takes one relay at most. passOn runs on wireguard-go's goroutine.
func (p *Paths) passOn(from, to identity.NodeID, message []byte) {
	switch {
	case !p.relay.offered.Load() || to == p.cfg.Self || to == from:
		p.relay.refused.Add(1)
	case !p.relay.allow(p.now(), relayPair{from, to}, len(message)):
		p.relay.limited.Add(1)
	case !p.tunnel.IsDirect(to):
		p.notes.wantDirect(to) // for the next message
	case p.tunnel.TryRelay(to, byte(plane.Relayed), from, message) == nil:
		p.relay.passed.Add(1)
	}
}

// takeRelayed takes a message that a relay passed on to us: WireGuard's, or a probe. Both
// are sealed by their sender, so the sender that the relay names does not matter.
func (p *Paths) takeRelayed(via, _ identity.NodeID, message []byte) {
	if message[0] == probe.Type {
		p.receiveProbe(message, peering.Route{Via: via})
		return
	}
	p.tunnel.Inject(message)
}

// reachable is a member to which this node has a path that goes through no relay.
type reachable struct {
	id        identity.NodeID
	roundTrip time.Duration
	limited   bool // as a home relay: it is behind a router too, so not everybody reaches it
}

// chooseRelays tells peering which members may pass messages on for us, the fastest first.
// With RelayAuto it decides whether we do so for others. mu is held.
func (p *Paths) chooseRelays() {
	var relays []reachable
	direct := 0
	for _, id := range p.tunnel.Peers() {
		s := p.peering.Status(id)
		if s.Route.IsZero() || s.Route.IsRelay() {
			continue
		}
		direct++
		if member := p.peers[id]; member != nil && member.isRelay {
			relays = append(relays, reachable{id: id, roundTrip: s.RoundTrip})
		}
	}
	slices.SortFunc(relays, faster)
	p.apply(p.peering.SetRelays(p.now(), idsOf(relays)))
	p.chooseHomeRelays(relays)
	if p.cfg.Relay == RelayAuto && direct >= 2 && !p.own.Relay {
		p.own.Relay = true
		p.relay.offered.Store(true)
		p.callLater(p.cfg.OnOwn)
	}
}

func faster(a, b reachable) int {
	if a.limited != b.limited {
		if a.limited {
			return 1
		}
		return -1
	}
	return cmp.Or(cmp.Compare(a.roundTrip, b.roundTrip), a.id.Compare(b.id))
}

func idsOf(all []reachable) []identity.NodeID {
	ids := make([]identity.NodeID, 0, len(all))
	for _, r := range all {
		ids = append(ids, r.id)
	}
	return ids
}

// homeRelaysEvery is how often the home relays in our record may change.
const homeRelaysEvery = time.Minute

// chooseHomeRelays chooses the best relays beyond our router and keeps the paths to them
// open. Through them members reach us that the router does not let in. mu is held.
func (p *Paths) chooseHomeRelays(relays []reachable) {
	var all []reachable
	for _, r := range relays {
		// Whether a member in our KubeSpan is beyond our router cannot be seen.
		if !p.peers[r.id].acrossRouter && !(p.peering.Status(r.id).Route.KubeSpan && len(p.own.seen) > 0) {
			continue
		}
		if signed, ok := p.cfg.Roster.Get(r.id); ok {
			r.limited = len(signed.Record().HomeRelays) > 0
		}
		if slices.Contains(p.own.homeRelays, r.id) {
			r.roundTrip /= 2 // a change costs: others learn of it only after a while
		}
		all = append(all, r)
	}
	slices.SortFunc(all, faster)
	most := roster.MaxHomeRelays
	if p.cfg.Metered {
		most = 1
	}
	p.own.homeRelays = idsOf(all[:min(len(all), most)])
	p.peering.SetKeepalive(p.own.homeRelays)
}

// lookAtHomeRelays puts the chosen home relays into our record, if they have changed; mu
// is held.
func (p *Paths) lookAtHomeRelays() {
	hints := make([]roster.RelayHint, 0, roster.MaxHomeRelays)
	added := false
	for _, id := range p.own.homeRelays {
		hints = append(hints, roster.HintOf(id))
		added = added || !slices.Contains(p.own.HomeRelays, roster.HintOf(id))
	}
	same := !added && len(hints) == len(p.own.HomeRelays) // their order does not matter
	if same || p.own.homeRelaysWritten > 0 && p.now()-p.own.homeRelaysWritten < homeRelaysEvery {
		return
	}
	p.own.homeRelaysWritten = p.now()
	p.own.HomeRelays = hints
	p.callLater(p.cfg.OnOwn)
}

// homeRelaysOf returns the relays that a member's record names, best first; mu is held.
func (p *Paths) homeRelaysOf(record roster.Record) (relays []identity.NodeID) {
	for _, hint := range record.HomeRelays {
		for id, member := range p.peers {
			if member.isRelay && roster.HintOf(id) == hint && len(relays) < 2*roster.MaxHomeRelays {
				relays = append(relays, id)
			}
		}
	}
	return relays
}
