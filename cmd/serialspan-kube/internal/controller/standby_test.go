package controller

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// A SerialDevice remains valid when standby is enabled for its gateway later. It follows the gateway only to hosts
// that the previous node trusts.
func TestGatewayWithStandby(t *testing.T) {
	host := func(node string, trusts ...string) registry.StandbyHost {
		h := registry.StandbyHost{Node: identity.NodeID{node[0]}, NodeName: node}
		for _, other := range trusts {
			h.Trusts.IDs = append(h.Trusts.IDs, identity.NodeID{other[0]})
		}
		h.Trusts.All = len(trusts) == 0
		return h
	}
	at := func(node string, hosts ...registry.StandbyHost) client.Device {
		d := stick(node, "", client.DeviceAvailable)
		d.Hardware, d.Standby = registry.Hardware{Path: "tcp://esp:23"}, hosts
		return d
	}

	elsewhere := at("cellar", host("cellar"), host("attic"))
	elsewhere.Hardware.Path = "tcp://esp:24"
	d := object("")
	for _, step := range []struct {
		what   string
		device client.Device
		isOurs bool
	}{
		{"without standby", at("garage"), true},
		{"another host, which the garage has not named", at("attic", host("attic")), false},
		{"the garage has got the key", at("attic", host("attic", "cellar"), host("garage")), true},
		{"a host that the attic does not name", at("garage", host("garage"), host("attic", "cellar")), false},
		{"the same without a word of the attic", at("garage", host("garage")), false},
		{"another address", elsewhere, false},
		{"a host without standby", at("cellar"), false},
		{"after a power cut", at("cellar", host("cellar")), true},
		{"and after another", at("garage", host("garage")), true},
	} {
		node := d.Status.Node
		d.Status = statusOf(d, []client.Device{step.device})
		if d.Spec.Hardware = d.Status.Hardware; step.isOurs {
			node = step.device.Node
		}
		if d.Status.Is(serialdevice.Ready) != step.isOurs || d.Status.Node != node || d.Spec.Hardware != "tcp://esp:23 at garage" {
			t.Errorf("%s: status is %+v, want Ready=%v, node %s and unchanged hardware", step.what, d.Status, step.isOurs, node)
		}
	}

	// An object restored from a backup has no status.
	if s := statusOf(object("tcp://esp:23 at garage"), []client.Device{at("attic", host("attic"), host("garage"))}); !s.Is(serialdevice.Ready) {
		t.Errorf("restored object: status is %+v, want Ready", s)
	}
}
