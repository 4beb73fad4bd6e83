package plugin

import (
	"context"
	"time"
)

// connectEvery is how often the plugin asks the agent again. A connection ends with an outage, and with a restart of
// either agent.
const connectEvery = time.Minute

// keepConnections has the agent connect to the hosts of the claimed devices, until ctx is done. So a pod's open needs no
// handshake. The SerialDevices name these hosts; a question for the agent's devices would ping metered members.
func (p *Plugin) keepConnections(ctx context.Context) {
	for {
		for _, s := range p.attacher.Statuses() {
			// Errors are ignored: an older agent refuses the request, and the pod's open reports all others.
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
