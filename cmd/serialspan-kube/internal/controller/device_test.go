package controller

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// TestDeviceBeforeItsNode: the agent may hear of a device before it knows the name of the device's node.
// The device must be ready after the name arrives. The controller must never report another stick.
func TestDeviceBeforeItsNode(t *testing.T) {
	id := identity.NodeID{1, 2, 3}
	byPath := stick("garage", "", client.DeviceAvailable)
	byPath.Hardware = registry.Hardware{Path: "/dev/ttyS1"}
	for name, device := range map[string]client.Device{
		"with a serial number":        stick("garage", "A1B2C3D4", client.DeviceAvailable),
		"without a serial number":     stick("garage", "", client.DeviceAvailable),
		"by its path":                 byPath,
		"node named after its NodeID": stick(id.Short(), "", client.DeviceAvailable),
	} {
		t.Run(name, func(t *testing.T) {
			device.NodeID = id
			early := device
			early.Node, early.State = id.Short(), client.DeviceAway
			var known []serialdevice.SerialDevice
			for step, heard := range []client.Device{early, device, early, device} { // a new agent starts after two steps
				for _, p := range new(Controller).pair(known, []client.Device{heard}) {
					p.Status = statusOf(p.SerialDevice, p.named)
					p.Spec.Hardware = p.Status.Hardware
					if ready := p.Status.Conditions[0]; ready.Reason == reasonOther {
						t.Fatalf("step %d: %s", step, ready.Message)
					}
					known = []serialdevice.SerialDevice{p.SerialDevice}
				}
				if ready := len(known) == 1 && known[0].Status.Is(serialdevice.Ready); ready != (heard.State == client.DeviceAvailable) {
					t.Fatalf("step %d: the device is %s, and the objects are %+v", step, heard.State, known)
				}
			}
		})
	}
}
