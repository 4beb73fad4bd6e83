package mesh

import (
	"context"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/paths"
	"github.com/serialspan/serialspan/mesh/internal/reconnect"
	"github.com/serialspan/serialspan/mesh/internal/recovery"
)

// assembleRecovery creates both sides of package recovery. The stored members must have been loaded.
func (m *Mesh) assembleRecovery() {
	config := recovery.Config{
		Roster: m.roster, Paths: m.paths, QUIC: m.quic, Trust: m.trust, Gossip: m.gossip,
		SendJoin: m.contact.Try,
	}
	m.asHub = recovery.NewHub(config, m.returning)
	m.asFollower = recovery.NewFollower(config)
}

// IsReconnecting reports whether this host and a member are waiting to be reconnected after an outage, because one of
// them is a hub with many members. Do not start to compare large state with such a member. If that state differs,
// Config.OnDiffer is called on one of the two hosts at the reconnection.
func (m *Mesh) IsReconnecting(id identity.NodeID) bool {
	state := m.paths.Hubs.ReturnState(id)
	return state == paths.HubLost || state == paths.HubPaces || m.returning.Stage(id) != reconnect.Current
}

// isLeftToHub reports whether a hub's reconnection will compare the secrets and the member lists of this host and a member.
// On a follower, it blocks until a lost hub has a path, or ctx ends.
func (m *Mesh) isLeftToHub(ctx context.Context, id identity.NodeID) bool {
	if m.returning.Stage(id) != reconnect.Current {
		return true
	}
	changes, stop := m.Watch()
	defer stop()
	return m.asFollower.AwaitHub(ctx, id, changes)
}
