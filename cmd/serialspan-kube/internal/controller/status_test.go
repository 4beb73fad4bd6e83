package controller

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

func stick(node, serial string, state registry.State) client.Device {
	return client.Device{Node: node, NodeID: identity.NodeID{node[0]}, Device: registry.Device{
		Name: "garage-zwave", Kind: "zwave", State: state, Hardware: registry.Hardware{VID: "0658", PID: "0200", Serial: serial, Port: "1-1"},
	}}
}

// object returns a SerialDevice without a status.
func object(hardware string) (d serialdevice.SerialDevice) {
	d.Name, d.Spec.Hardware = "garage-zwave", hardware
	return d
}

// TestStatusOf: a name means one stick. Another one under it is given to nobody until a
// person says so.
func TestStatusOf(t *testing.T) {
	here, there := stick("garage", "A1B2C3D4", client.DeviceAvailable), stick("attic", "A1B2C3D4", client.DeviceAvailable)
	other, away := stick("attic", "B2C3D4'E5", client.DeviceAvailable), stick("garage", "A1B2C3D4", client.DeviceAway)
	plain, moved := stick("garage", "", client.DeviceAvailable), stick("attic", "", client.DeviceAvailable)
	const a1 = "0658:0200 A1B2C3D4"
	for _, test := range []struct {
		name, hardware string
		named          []client.Device
		want           string // hardware
		reason, says   string
	}{
		{"new", "", []client.Device{here}, a1, reasonPlugged, "plugged in at garage"},
		{"moved", a1, []client.Device{there}, a1, reasonPlugged, "plugged in at attic"},
		{"new, unplugged", "", []client.Device{away}, a1, reasonAway, "unplugged"},
		{"replaced", a1, []client.Device{other}, a1, reasonOther, `-p '{"spec": {"hardware": "0658:0200 B2C3D4\u0027E5"}}'`},
		{"a namesake", a1, []client.Device{other, here}, a1, reasonPlugged, "plugged in at garage"},
		{"new namesakes", "", []client.Device{other, here}, "", reasonSeveral, `"0658:0200 A1B2C3D4"`},
		{"a serial number that is listed now", "0658:0200 533D004242", []client.Device{stick("garage", "533D004242", client.DeviceAvailable)}, "0658:0200 533D004242", reasonPlugged, ""},
		{"its twin", "0658:0200 533D004242 port 1-1 at garage", []client.Device{stick("attic", "533D004242", client.DeviceAvailable)}, "0658:0200 533D004242 port 1-1 at garage", reasonOther, ""},
		{"nobody speaks of it", a1, nil, a1, reasonNotHeard, "no member"},
		{"without a serial number", "", []client.Device{plain}, "0658:0200 port 1-1 at garage", reasonPlugged, ""},
		{"without a serial number, at another node", "0658:0200 port 1-1 at garage", []client.Device{moved}, "0658:0200 port 1-1 at garage", reasonOther, ""},
	} {
		status := statusOf(object(test.hardware), test.named)
		hardware, ready := status.Hardware, status.Conditions[0]
		if hardware != test.want || ready.Reason != test.reason || !strings.Contains(ready.Message, test.says) || status.Is(serialdevice.Ready) != (test.reason == reasonPlugged) {
			t.Errorf("%s: %q, %+v; want %q, %s, %q", test.name, hardware, ready, test.want, test.reason, test.says)
		}
	}
}

// TestEventOf: people hear of what happens to a stick, once, and of nothing else.
func TestEventOf(t *testing.T) {
	of := func(d ...client.Device) serialdevice.Status {
		return statusOf(object("0658:0200 A1B2C3D4"), d)
	}
	here, there := of(stick("garage", "A1B2C3D4", client.DeviceAvailable)), of(stick("attic", "A1B2C3D4", client.DeviceAvailable))
	away, other, unheard := of(stick("garage", "A1B2C3D4", client.DeviceAway)), of(stick("garage", "B2C3D4E5", client.DeviceAvailable)), of()
	for _, test := range []struct {
		name        string
		before, now serialdevice.Status
		want        string
	}{
		{"new", serialdevice.Status{}, here, ""},
		{"nothing", here, here, ""},
		{"unplugged", here, away, "Away"},
		{"back", away, here, "Back"},
		{"moved while in use", here, there, "Moved"},
		{"back at another node", away, there, "Moved"},
		{"replaced", away, other, "Other"},
		{"its node is not heard", here, unheard, "NotHeard"},
	} {
		if _, reason, note := eventOf(test.before, test.now); reason != test.want || (note == "") != (reason == "") {
			t.Errorf("%s: %q, %q; want %q", test.name, reason, note, test.want)
		}
	}
}
