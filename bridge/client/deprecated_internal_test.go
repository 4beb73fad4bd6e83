package client

import (
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestDeprecatedFields(t *testing.T) {
	here, there := identity.NodeID{1}, identity.NodeID{2}
	status := StatusAnswer{Status: Status{ID: here}, Devices: []Device{{NodeID: here}, {NodeID: there}, {NodeID: here}}}
	if status.fillDeprecated(); status.Status.Devices != 2 {
		t.Errorf("this node has %d devices, want 2", status.Status.Devices)
	}
	devices := DevicesAnswer{Ports: []SerialPort{
		{Candidate: profile.Candidate{Path: "/dev/ttyS0", Skip: "console"}},
		{Candidate: profile.Candidate{Path: "/dev/ttyS1", Skip: "console"}, Device: "by-its-path"},
		{Candidate: profile.Candidate{Path: "/dev/ttyUSB0"}},
	}}
	if devices.fillDeprecated(); !slices.Equal(devices.LeftAlone, []LeftAlone{{"/dev/ttyS0", "console"}}) {
		t.Errorf("left alone are %v, want only ttyS0", devices.LeftAlone)
	}
}
