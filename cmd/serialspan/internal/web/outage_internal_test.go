package web

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// A device's page must show only settings that this host knows, and never those of a local namesake.
func TestDevicesWithOutage(t *testing.T) {
	here, there := controltest.ID(1), controltest.ID(2)
	ports := []client.SerialPort{{Device: "lock", Settings: client.PortSettings{Hold: client.PortSetting{Value: "2m0s"}}}}
	limited := registry.Protection{Record: 1, MaxStaleToDevice: time.Second}

	for _, test := range []struct {
		name   string
		owner  identity.NodeID
		device registry.Device
		want   outage
	}{
		{"own", here, registry.Device{Name: "lock"}, outage{Hold: client.Seconds(2 * time.Minute), IsGeneric: true}},
		{"own, without a port", here, registry.Device{Name: "gone"}, outage{IsGeneric: true}},
		{"a namesake on an old host", there, registry.Device{Name: "lock"}, outage{IsGeneric: true}},
		{"a printer", there, registry.Device{Kind: "printer", LongHold: 600}, outage{Hold: client.Seconds(10 * time.Minute)}},
		{"a bus", there, registry.Device{Capabilities: []string{"modbus"}}, outage{Protocol: "modbus", IsGeneric: true}},
		{"a radio", there, registry.Device{Kind: "zigbee", Protection: limited}, outage{AreLimitsKnown: true, MaxStaleToDevice: client.Seconds(time.Second)}},
	} {
		shown := devicesWithOutage([]client.Device{{Device: test.device, NodeID: test.owner}}, client.Status{ID: here}, ports)
		if got := shown[0].Outage; got != test.want {
			t.Errorf("%s: got %+v, want %+v", test.name, got, test.want)
		}
	}
}
