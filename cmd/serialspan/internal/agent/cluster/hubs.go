package cluster

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// hubAddresses maps a join address to the hub that last completed a handshake there.
type hubAddresses = map[string]identity.NodeID

// knownHubs remembers this host's hubs across restarts. Without it, a site that restarts during a hub's
// outage would mark all other sites as offline.
type knownHubs struct{ file *state.File[hubAddresses] }

func openKnownHubs(dir string, log *slog.Logger) knownHubs {
	const loss = "this host does not follow its hub until that hub responds"
	return knownHubs{state.Open[hubAddresses](dir, "hubs.json", loss, log)}
}

// update stores the hubs among the join addresses, if they have changed.
func (k knownHubs) update(joins []mesh.JoinStatus, members []mesh.Member) {
	current := hubAddresses{}
	for _, j := range joins {
		if slices.ContainsFunc(members, func(m mesh.Member) bool { return m.Hub && m.ID == j.Proven }) {
			current[j.Address] = j.Proven
		}
	}
	k.file.Set(func(old hubAddresses) (hubAddresses, bool) { return current, !maps.Equal(old, current) })
}

// NearPeers returns the peers that background work may contact; see mesh.Member.Distant. The caller must not
// change the slice.
func (c *Cluster) NearPeers() []identity.NodeID { return *c.near.Load() }
