package agent

import (
	"context"
	"net"

	"github.com/serialspan/serialspan/mesh/identity"
)

// OpenStream opens a stream of any protocol to a member.
func (a *Agent) OpenStream(ctx context.Context, to identity.NodeID, protocol string) (net.Conn, error) {
	return a.cluster.Mesh.Dial(ctx, to, protocol)
}
