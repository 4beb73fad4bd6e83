package contact

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// maxOutdated limits the size of outdatedHosts, because any holder of an old secret can invent hosts.
	maxOutdated = 8
	// outdatedMemory is how long a host stays listed after its last attempt. A refused host retries twice a
	// minute.
	outdatedMemory = 5 * time.Minute
)

// OutdatedHost is a host that this host has recently refused because of its old secret. Neither its identity
// nor its name has been verified.
type OutdatedHost struct {
	ID    identity.NodeID
	Name  string
	Where string // the source of the host's last attempt, for display
	Key   uint32 // the key number of the host's secret
}

// outdatedHosts lists the hosts that keep trying an old secret. The zero value is ready, and safe for
// concurrent use.
type outdatedHosts struct {
	mu    sync.Mutex
	hosts map[identity.NodeID]outdatedAttempt
}

type outdatedAttempt struct {
	OutdatedHost
	at time.Duration
}

// add records an attempt. A new host never displaces a listed one, so that the list stays stable.
func (o *outdatedHosts) add(now time.Duration, host OutdatedHost) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.expire(now)
	last, isListed := o.hosts[host.ID]
	if !isListed && len(o.hosts) >= maxOutdated {
		return
	}
	if o.hosts == nil {
		o.hosts = make(map[identity.NodeID]outdatedAttempt)
	}
	host.Key = max(host.Key, last.Key) // a host tries its older keys too
	o.hosts[host.ID] = outdatedAttempt{host, now}
}

// list forgets the hosts for which isSettled returns true, and returns the others by NodeID. It calls isSettled
// with the lock held.
func (o *outdatedHosts) list(now time.Duration, isSettled func(identity.NodeID) bool) (all []OutdatedHost) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.expire(now)
	for _, id := range slices.SortedFunc(maps.Keys(o.hosts), identity.NodeID.Compare) {
		if isSettled(id) {
			delete(o.hosts, id)
		} else {
			all = append(all, o.hosts[id].OutdatedHost)
		}
	}
	return all
}

// expire forgets the hosts that have stopped trying. The caller holds mu.
func (o *outdatedHosts) expire(now time.Duration) {
	maps.DeleteFunc(o.hosts, func(_ identity.NodeID, a outdatedAttempt) bool { return now-a.at >= outdatedMemory })
}

// OutdatedHosts returns up to eight hosts that were recently refused because of an old secret. It omits those
// that have joined or been removed since.
func (c *Contact) OutdatedHosts() []OutdatedHost {
	alive := c.cfg.Alive()
	return c.outdated.list(c.now(), func(id identity.NodeID) bool { return slices.Contains(alive, id) || c.cfg.Trust.IsRemoved(id) })
}
