package trust

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/quicnet"
	"github.com/serialspan/serialspan/mesh/internal/topology"
)

// deliveries tracks the members that have yet to receive a new secret or removal. A flood through a hub
// reaches each site only once, so a site would miss the change if a single packet were lost. Hubs and
// followers therefore compare with each other after a change, and retry while the other side is alive.
//
// The zero value is ready to use, and safe for concurrent use. No other lock is acquired while its lock is
// held.
type deliveries struct {
	mu      sync.Mutex
	pending map[identity.NodeID]delivery
}

type delivery struct {
	since time.Duration // when the latest change happened
	pause time.Duration // how long to wait before the next retry
}

// recipients returns the living members that depend on this host for changes: its hubs, or on a hub all
// verified members. It modifies alive.
func recipients(view *topology.View, alive []identity.NodeID) []identity.NodeID {
	if view.IsCrowdedHub() { // after its start, members have paths before gossip lists them
		for id, member := range view.Members {
			if member.HasPath && !slices.Contains(alive, id) {
				alive = append(alive, id)
			}
		}
	}
	return slices.DeleteFunc(alive, func(id identity.NodeID) bool {
		return !view.Follows(id) && !(view.IsHub && view.Members[id].IsVerified)
	})
}

// add records that a member lacks a change that happened at now.
func (d *deliveries) add(id identity.NodeID, now time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.pending == nil {
		d.pending = make(map[identity.NodeID]delivery)
	}
	d.pending[id] = delivery{since: now, pause: retryPause}
}

// finish records the result of a comparison that started at began. It returns the pause before the next
// attempt, or 0 if none is needed. It also drops the members that are not alive, because they start a
// comparison themselves when they return.
func (d *deliveries) finish(id identity.NodeID, began time.Duration, err error, alive []identity.NodeID) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.pending, func(id identity.NodeID, _ delivery) bool { return !slices.Contains(alive, id) })
	entry, isPending := d.pending[id]
	isHopeless := errors.Is(err, ErrTooOld) || errors.Is(err, quicnet.ErrUnknownProtocol)
	isDelivered := err == nil && began >= entry.since
	if !isPending || isHopeless || isDelivered {
		delete(d.pending, id)
		return 0
	}
	d.pending[id] = delivery{since: entry.since, pause: min(2*entry.pause, compareEvery)}
	return entry.pause
}

func (d *deliveries) isPending() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.pending) > 0
}

// checkDistantEvery is how often checkDistant runs while a rotation is incomplete.
const checkDistantEvery = 30 * time.Second

// checkDistant schedules a comparison with each distant member that missed this host's rotation and is online
// again. Such a member gets the secret from the hub, so without a comparison this host would keep listing it
// as missing. checkDistant reports whether any member is still missing.
func (s *Scheduler) checkDistant() bool {
	t := s.trust
	view, alive := t.cfg.View(), t.cfg.Alive()
	t.mu.Lock()
	defer t.mu.Unlock()
	missing := t.Rotator.rotationLocked().Missing
	for _, id := range alive {
		_, hasReported := s.keyNumbers[id]
		isBehindHub := view.IsDistant(id) && !view.IsUncertain(id)
		if missing[id] != "" && !hasReported && isBehindHub {
			s.planComparison(id, 0)
		}
	}
	return len(missing) > 0
}
