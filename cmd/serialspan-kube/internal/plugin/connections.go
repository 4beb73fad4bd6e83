package plugin

import (
	"context"
	"time"
)

// connectEvery is how often the plugin repeats its connect requests to the agent. They must be repeated
// because an outage, or a restart of either agent, ends a connection.
const connectEvery = time.Minute

// keepConnections asks the agent to connect to the hosts of the claimed devices, until ctx is done. A pod
// can then open its device without waiting for a handshake. The hosts are read from the SerialDevices,
// because asking the agent for its device list would ping metered members.
func (p *Plugin) keepConnections(ctx context.Context) {
	for {
		for _, s := range p.attacher.Statuses() {
			// Errors are ignored. An older agent refuses the request, and any other error is reported when
			// the pod opens the device.
			if d, _, _ := p.known.Get(s.Device); d.Status.NodeID != "" {
				_ = p.agent.Connect(ctx, d.Status.NodeID)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-p.attached:
		case <-time.After(connectEvery):
		}
	}
}
