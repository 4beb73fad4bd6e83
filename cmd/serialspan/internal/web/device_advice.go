package web

import (
	"cmp"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// adviceOn says what to do about a device that is away or has a fault. It returns "" for any other.
func adviceOn(agent Agent, d client.Device) string {
	if d.State != client.DeviceAway && d.State != client.DeviceFault {
		return ""
	}
	if _, next := registry.Detail(strings.TrimSuffix(d.Detail, registry.DetailHeld)).Split(); next != "" {
		return next
	}

	if strings.Contains(d.Hardware.Path, "://") {
		return "check the gateway's power, address and port, and that it has no other client"
	}

	next := problem.FromError("", "", agent.CheckDevice(d.Name+"@"+d.NodeID.String())).Next
	return cmp.Or(next, "check its power, and its connection to "+d.Node)
}

// addAdvice sets the advice of the devices whose hosts are online. For the others, the page has advice on the host.
func addAdvice(agent Agent, devices []device, nodes []client.Node) {
	isOnline := map[identity.NodeID]bool{}
	for _, n := range nodes {
		isOnline[n.ID] = n.State == client.NodeAlive
	}
	for i, d := range devices {
		if isOnline[d.NodeID] {
			devices[i].Next = adviceOn(agent, d.Device)
		}
	}
}
