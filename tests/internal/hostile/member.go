package main

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// member holds the hostile member's mesh, target and options.
type member struct {
	options
	mesh   *mesh.Mesh
	secret identity.Secret
	target identity.NodeID
}

// find waits for a member of that name to be alive.
func (m *member) find(ctx context.Context, name string) (identity.NodeID, error) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		for _, other := range m.mesh.Members() {
			if other.Name == name && other.State == mesh.Alive {
				return other.ID, nil
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return identity.NodeID{}, fmt.Errorf("find member %s: %w", name, ctx.Err())
		}
	}
}

// dialTime bounds how long a stream may take to open.
const dialTime = 5 * time.Second

// dial opens a stream to the target.
func (m *member) dial(ctx context.Context, protocol string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	return m.mesh.Dial(ctx, m.target, protocol)
}
