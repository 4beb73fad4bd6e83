package gossip

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/topology"
)

// The watcher counts rounds of repairInterval instead of measuring time. So a host that was paused does not
// accuse other members when it resumes.
const (
	// suspectRounds is how many rounds a member must be unreachable to become a suspect. That leaves time to
	// find a relay.
	suspectRounds = 2
	// deadRounds is how many rounds a member must be unreachable to be declared dead. It includes the time
	// that a suspect has to publish a newer record.
	deadRounds = suspectRounds + int(suspicionFactor*probeInterval/repairInterval)
)

// returnTime is how long sites need to find a hub again after its restart or outage.
const returnTime = time.Minute

// watcher detects failures on hubs and followers. memberlist cannot do that there: it pings only one member
// every 5 s, and relies on all other members to ping the rest and to confirm its suspicions.
//
// A hub watches every member that it has verified. A follower watches the members to which it sends gossip.
// Both also watch suspects. Only the goroutine of Gossip.repairLoop uses a watcher.
type watcher struct {
	gossip     *Gossip
	lostRounds map[watched]int // for how many rounds each member has been unreachable
}

// watched identifies a member together with one of its records. A newer record proves that the member is
// alive, so it starts a new count.
type watched struct {
	id    identity.NodeID
	order uint32
}

// isLeftToWatcher reports whether a watcher, on this host or on a hub, monitors a member. memberlist then
// need not ping that member.
func isLeftToWatcher(view *topology.View, id identity.NodeID) bool {
	return view.IsFollower() || (view.IsHub && view.Members[id].IsVerified)
}

// round probes the silent members, and accuses those that stay unreachable.
func (w *watcher) round(view *topology.View) {
	g, before := w.gossip, w.lostRounds
	w.lostRounds = nil
	if !view.HasHub() {
		return
	}

	w.lostRounds = make(map[watched]int)
	w.reconnect(view)

	var accusations [][]byte
	for m, isSuspect := range w.targets(view) {
		// A hub does not probe unverified members, because a search for thousands of invented ones would
		// overload it. They count as unreachable, and a real member refutes the suspicion.
		isUnverified := view.IsHub && !view.Members[m.id].IsVerified
		if !isUnverified && !g.cfg.Hubs.Probe(m.id) {
			if isSuspect { // tell the member, which may have been cut off when the suspicion was flooded
				g.transport.write(m.id, suspectMessage(m.id, uint64(m.order), g.cfg.Self))
			}
			continue
		}

		w.lostRounds[m] = before[m] + 1
		if w.lostRounds[m] >= deadRounds {
			accusations = append(accusations, deadMessage(m.id, uint64(m.order), g.cfg.Self))
		} else if w.lostRounds[m] >= suspectRounds && !isSuspect {
			accusations = append(accusations, suspectMessage(m.id, uint64(m.order), g.cfg.Self))
		}
	}

	g.transport.deliver(accusations)
}

// targets returns the members to watch, and whether each is suspect.
func (w *watcher) targets(view *topology.View) map[watched]bool {
	g := w.gossip
	g.mu.Lock()
	defer g.mu.Unlock()

	all, recipients := make(map[watched]bool), g.recipients(view)
	for id, m := range g.members {
		if m.state != Alive || id == g.cfg.Self {
			continue
		}

		facts, isSuspect := view.Members[id], m.suspectedOrder == m.record.Order
		var isWatched bool
		switch {
		case view.IsDistant(id):
			isWatched = m.isUnlisted && !view.IsUncertain(id)
		case isSuspect:
			isWatched = true
		case facts.IsSpared:
		case view.IsHub:
			// After a restart, a hub learns of all sites from the first one that reconnects. Give the others
			// returnTime to reconnect too.
			isWatched = facts.IsVerified && (m.isMet || time.Since(g.start) >= returnTime)
		default:
			isWatched = slices.Contains(recipients, id)
		}
		if isWatched {
			all[watched{id, m.record.Order}] = isSuspect
		}
	}
	return all
}

// reconnect makes a follower search for its lost hubs. While the follower is stranded, it also searches for
// direct paths to other sites. It chooses its ring neighbours, which probe this host at the same time, so
// that cone NATs open. It also chooses neighbours among the members without a home relay, because these may
// be publicly reachable and able to relay.
func (w *watcher) reconnect(view *topology.View) {
	g := w.gossip
	if view.Uplink == topology.Connected {
		return
	}
	for _, hub := range view.Hubs {
		g.cfg.Hubs.Probe(hub)
	}
	if view.Uplink != topology.Stranded {
		return
	}
	g.mu.Lock()
	public := g.livingMatching(func(id identity.NodeID) bool { return !view.Members[id].HasHomeRelay })
	sites := slices.Concat(neighbours(g.cfg.Self, g.livingMembers()), neighbours(g.cfg.Self, public))
	g.mu.Unlock()
	for _, id := range sites {
		g.cfg.Hubs.WantDirect(id)
	}
}
