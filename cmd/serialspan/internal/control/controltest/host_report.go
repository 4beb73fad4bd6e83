package controltest

import (
	"context"

	"github.com/serialspan/serialspan/bridge/client"
)

// HostReport implements control.Agent. Every member reports this agent's ports.
func (a *Agent) HostReport(ctx context.Context, node string) (client.HostReport, error) {
	pong, err := a.Ping(ctx, node)
	return client.HostReport{Node: pong.Node, ID: pong.ID, Ports: a.Ports()}, err
}
