package reachability

import (
	"slices"
	"sync"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// storedLeaves finds the leaves that have not returned after a hub's restart. Other sites tell the hub of an ordinary
// member, but perhaps none knows of a leaf. Gossip then never reports on it, so the hub has to probe it. It is safe for
// concurrent use.
type storedLeaves struct {
	failed sync.Map // the keys are the NodeIDs of the leaves that did not respond
}

// toProbe returns the leaves that should have returned, and have not failed a probe yet. A metered leaf may take longer.
func (l *storedLeaves) toProbe(config SilenceConfig) map[identity.NodeID]bool {
	members := config.Mesh.Members()
	if !slices.ContainsFunc(members, func(m mesh.Member) bool { return m.Self && m.Hub }) {
		return nil
	}

	found := map[identity.NodeID]bool{}
	for _, m := range members {
		isUnheard := m.Leaf && m.State == mesh.Known && m.Heard < 0
		isExcused := m.Stopped || m.Metered || m.Dormant
		if isUnheard && !isExcused && !l.hasFailed(m) && (config.IsPacing == nil || !config.IsPacing(m.ID)) {
			found[m.ID] = true
		}
	}
	return found
}

func (l *storedLeaves) setFailed(id identity.NodeID) { l.failed.Store(id, nil) }

// hasFailed reports whether a leaf has failed a probe, and has not been heard from since.
func (l *storedLeaves) hasFailed(m mesh.Member) bool {
	_, isListed := l.failed.Load(m.ID)
	return isListed && m.Heard < 0
}
