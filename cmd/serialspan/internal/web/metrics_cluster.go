package web

import (
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
)

// cluster sends what this agent already knows about all members and their devices. It omits what the agent
// cannot know: the state of a member behind an unreachable hub, and the devices of a host that it does not reach.
//
// The label is "member" because scrape configurations, including the chart's, often set "node" or "host".
func (c collector) cluster(gauge gauges) {
	// Devices reports the devices of an unresponsive host as away. Call it before Nodes, so that a host
	// that fails between the two calls does not appear to be online without its devices.
	devices := map[identity.NodeID][]client.Device{}
	for _, d := range c.agent.Devices() {
		devices[d.NodeID] = append(devices[d.NodeID], d)
	}

	for _, n := range c.agent.Nodes() {
		if n.Ephemeral || n.Uncertain || n.State == client.NodeRemoved {
			continue
		}

		isOnline := n.State == client.NodeAlive || n.HeardBy != ""
		gauge("cluster_member_online", "1 if the member is online, else 0.", flag(isOnline), "member", n.Name, "node_id", n.ID.String())
		if n.State != client.NodeAlive {
			continue
		}
		for _, d := range devices[n.ID] {
			labels := []string{"member", n.Name, "node_id", n.ID.String(), "device", d.Name}
			gauge("cluster_device_up", "1 if the member's device is plugged in and works, else 0.", flag(isUp(d)), labels...)
			gauge("cluster_device_used", "1 if the member's device is in use, else 0.", flag(d.State == client.DeviceInUse), labels...)
			gauge("cluster_device_silent", "1 if the member's device is up but is not sending or responding as expected, else 0.",
				flag(isUp(d) && d.Silent != ""), labels...)
		}
	}
}

func isUp(d client.Device) bool {
	return d.State == client.DeviceAvailable || d.State == client.DeviceInUse
}
