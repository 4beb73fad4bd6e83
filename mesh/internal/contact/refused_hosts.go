package contact

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/join"
)

const (
	// maxRefused limits the size of refusedHosts, because any holder of a secret can invent hosts.
	maxRefused = 8
	// refusedMemory is how long a host stays listed after its last attempt. A refused host retries twice a
	// minute.
	refusedMemory = 5 * time.Minute
)

// RefusedHost is a host that this host has recently refused, for any reason.
type RefusedHost = OutdatedHost

// OutdatedHost is a refused host, under the name that package mesh has released. Neither its identity nor its name
// has been verified.
type OutdatedHost struct {
	ID    identity.NodeID
	Name  string
	Where string // the source of the host's last attempt, for display
	Key   uint32 // the key number of the host's secret
}

// refusedHosts lists the hosts that keep being refused for one reason. The zero value is ready, and safe for
// concurrent use.
type refusedHosts struct {
	mu    sync.Mutex
	hosts map[identity.NodeID]refusedAttempt
}

type refusedAttempt struct {
	RefusedHost
	at time.Duration
}

// add records an attempt. A new host never displaces a listed one, so that the list stays stable.
func (r *refusedHosts) add(now time.Duration, host RefusedHost) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire(now)
	last, isListed := r.hosts[host.ID]
	if !isListed && len(r.hosts) >= maxRefused {
		return
	}
	if r.hosts == nil {
		r.hosts = make(map[identity.NodeID]refusedAttempt)
	}
	host.Key = max(host.Key, last.Key) // a host tries its older keys too
	r.hosts[host.ID] = refusedAttempt{host, now}
}

// list forgets the hosts for which isSettled returns true, and returns the others by NodeID. It calls isSettled
// with the lock held.
func (r *refusedHosts) list(now time.Duration, isSettled func(identity.NodeID) bool) (all []RefusedHost) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire(now)
	for _, id := range slices.SortedFunc(maps.Keys(r.hosts), identity.NodeID.Compare) {
		if isSettled(id) {
			delete(r.hosts, id)
		} else {
			all = append(all, r.hosts[id].RefusedHost)
		}
	}
	return all
}

// expire forgets the hosts that have stopped trying. The caller holds mu.
func (r *refusedHosts) expire(now time.Duration) {
	maps.DeleteFunc(r.hosts, func(_ identity.NodeID, a refusedAttempt) bool { return now-a.at >= refusedMemory })
}

// OutdatedHosts returns up to eight hosts that were recently refused because of an old secret. It omits those
// that have joined since, or are no longer admitted.
func (c *Contact) OutdatedHosts() []RefusedHost {
	alive := c.cfg.Alive()
	return c.outdated.list(c.now(), func(id identity.NodeID) bool { return slices.Contains(alive, id) || !c.cfg.Trust.Admits(id) })
}

// UnlistedHosts returns up to eight hosts that this hub has recently refused because its allowlist lacks them. It
// omits those that have been listed or removed since.
func (c *Contact) UnlistedHosts() []RefusedHost {
	return c.unlisted.list(c.now(), func(id identity.NodeID) bool { return c.cfg.Trust.Admits(id) || c.cfg.Trust.IsRemoved(id) })
}

// noteRefused records a host that this host has refused, if the operator may want to let it in. Only a hub
// records unlisted hosts: sites that admit only their hubs refuse each other whenever they share a network.
func (c *Contact) noteRefused(refused *join.RefusedError) {
	host := RefusedHost{ID: refused.Node, Name: refused.Name, Where: refused.Where, Key: refused.Key}
	switch {
	case hasOldSecret(refused):
		c.outdated.add(c.now(), host)
	case errors.Is(refused, join.ErrNotAdmitted) && c.cfg.Paths.Hubs.View().IsHub:
		c.unlisted.add(c.now(), host)
	}
}

func hasOldSecret(refused *join.RefusedError) bool {
	return errors.Is(refused, join.ErrOldSecret) || errors.Is(refused, join.ErrNewcomer)
}
