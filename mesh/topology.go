package mesh

import (
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/paths"
)

// Topology reports on this host's place in a cluster with hubs. It is safe for concurrent use.
type Topology struct{ hubs *paths.Hubs }

// IsHubAway reports whether a member is a followed hub with many members that has stopped, has no path, or has not
// reconnected this host yet.
func (t Topology) IsHubAway(id identity.NodeID) bool { return t.hubs.IsAway(id) }
