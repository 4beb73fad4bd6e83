package controller

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/registry"
)

// step holds the devices that the agent reports at one point in a scenario, and the expected status.
type step struct {
	named  []client.Device
	accept bool // first apply the kubectl command from the previous status message
	reason string
	at     client.Device // the stick that pods get, if reason is reasonPlugged
	says   string
}

func gets(at client.Device, others ...client.Device) step {
	return step{named: append(others, at), reason: reasonPlugged, at: at}
}

func waits(reason, says string, named ...client.Device) step {
	return step{named: named, reason: reason, says: says}
}

func accepted(s step) step {
	s.accept = true
	return s
}

func dead(d client.Device) client.Device {
	d.State = client.DeviceAway
	return d
}

func reinstalled(d client.Device) client.Device {
	d.NodeID[1]++
	return d
}

func twin(d client.Device) client.Device {
	d.HasTwin = true
	return d
}

// A SerialDevice stays bound to its stick when nodes go offline, are reinstalled, or report misleading hardware,
// whatever the order of the device list. If the operator has to accept a stick, the command in the status message
// must be sufficient.
func TestHistories(t *testing.T) {
	at := func(node, serial string) client.Device { return stick(node, serial, client.DeviceAvailable) }
	unique, moved, other := at("garage", "A1B2C3D4"), at("attic", "A1B2C3D4"), at("attic", "B2C3D4'E5")
	plain, zooz, zooz2 := at("garage", ""), at("garage", "533D004242"), at("attic", "533D004242")
	path, renamed := plain, plain
	path.Hardware, renamed.Node = registry.Hardware{Path: "/dev/ttyS1"}, "workshop"

	old := func(hardware, node string) serialdevice.SerialDevice { // an object written by version 0.1.0
		d := object(hardware)
		d.Status.Node = node
		return d
	}
	reinstall := func(d client.Device) []step {
		again := reinstalled(d)
		return []step{
			gets(d), waits(reasonAway, "is not responding", dead(d)),
			waits(reasonOther, "NodeID "+d.NodeID.String()+". Only if you reinstalled it", dead(d), again),
			waits(reasonNotHeard, ""), waits(reasonOther, again.NodeID.String(), again),
			accepted(gets(again, dead(d))), gets(again, d), waits(reasonOther, "", dead(again), d),
		}
	}

	for name, test := range map[string]struct {
		start serialdevice.SerialDevice
		steps []step
	}{
		"moved from a dead node":                {object(""), []step{gets(unique), gets(unique, moved), gets(moved, dead(unique)), gets(moved, unique)}},
		"moved before the first start":          {object(""), []step{gets(moved, dead(unique))}},
		"reinstalled, with a serial number":     {object(""), []step{gets(unique), gets(reinstalled(unique), dead(unique))}},
		"reinstalled, without a serial number":  {object(""), reinstall(plain)},
		"reinstalled, with a listed number":     {object(""), reinstall(zooz)},
		"reinstalled, by path":                  {object(""), reinstall(path)},
		"reinstalled while unplugged":           {object(""), []step{waits(reasonAway, "", dead(plain)), waits(reasonOther, "reinstalled", dead(plain), reinstalled(plain))}},
		"reinstalled before the first start":    {object(""), []step{waits(reasonSeveral, "is away", dead(plain), reinstalled(plain)), accepted(gets(reinstalled(plain), dead(plain)))}},
		"renamed node":                          {object(""), []step{gets(plain), gets(renamed)}},
		"replaced while the old node is dead":   {object(""), []step{gets(unique), waits(reasonOther, "To accept the first", dead(unique), other), accepted(gets(other, dead(unique))), gets(other, unique)}},
		"a serial number that imitates a place": {object(""), []step{gets(plain), waits(reasonOther, "", dead(plain), at("attic", "port 1-1 at garage"))}},
		"twins":                                 {object(""), []step{gets(unique), gets(twin(unique), twin(moved)), waits(reasonOther, "", dead(twin(unique)), moved), gets(unique)}},
		"twin at the first start":               {object(""), []step{gets(twin(unique)), gets(unique), waits(reasonOther, "", dead(unique), moved)}},
		"at two new nodes":                      {object(""), []step{gets(at("shed", "A1B2C3D4")), waits(reasonOther, " at attic (", unique, moved)}},

		"0.1.0, without a serial number":   {old("0658:0200 port 1-1 at garage", "garage"), reinstall(plain)},
		"0.1.0, by path":                   {old("/dev/ttyS1 at garage", "garage"), reinstall(path)},
		"0.1.0, listed number":             {old("0658:0200 533D004242", "garage"), reinstall(zooz)},
		"0.1.0, listed number with a twin": {old("0658:0200 533D004242", "garage"), []step{waits(reasonNotHeard, ""), waits(reasonOther, "", zooz2), gets(zooz, zooz2), waits(reasonOther, "", dead(zooz), zooz2)}},
		"0.1.0, listed number, no node":    {old("0658:0200 533D004242", ""), []step{gets(zooz), waits(reasonOther, "", zooz2)}},
		"0.1.0, reinstalled under it":      {old("0658:0200 port 1-1 at garage", "garage"), []step{waits(reasonAway, "", dead(plain)), gets(reinstalled(plain), dead(plain))}},
	} {
		for _, backward := range []bool{false, true} {
			d := test.start
			for i, s := range test.steps {
				named := slices.Clone(s.named)
				if backward {
					slices.Reverse(named)
				}
				if s.accept {
					_, patch, _ := strings.Cut(d.Status.Conditions[0].Message, "kubectl patch serialdevice garage-zwave --type=merge -p ")
					if err := json.Unmarshal([]byte(strings.Trim(patch, "'")), &d); err != nil {
						t.Fatalf("%s, step %d: parse the suggested patch %q: %v", name, i, patch, err)
					}
				}

				d.Status = statusOf(d, named)
				if d.Spec.Hardware == "" {
					d.Spec.Hardware = d.Status.Hardware
				}

				ready := d.Status.Conditions[0]
				got, ok := d.Choose(named) // the same lookup that the nodes use
				if ready.Reason != s.reason || !strings.Contains(ready.Message, s.says) {
					t.Errorf("%s, step %d, backward %v: status is %+v, want reason %s and a message with %q", name, i, backward, d.Status, s.reason, s.says)
					break
				}
				isUsable, wantUsable := ok && got.State != client.DeviceAway, s.reason == reasonPlugged
				if isUsable != wantUsable {
					t.Errorf("%s, step %d, backward %v: pods get a usable stick: %v, want %v", name, i, backward, isUsable, wantUsable)
					break
				}
				if wantUsable && (got.NodeID != s.at.NodeID || d.Status.NodeID != s.at.NodeID.String()) {
					t.Errorf("%s, step %d, backward %v: pods get node %s and the status names %s, want %s", name, i, backward, got.NodeID, d.Status.NodeID, s.at.NodeID)
					break
				}
			}
		}
	}
}

// Setting spec.hardware in the format of version 0.1.0, without a NodeID, accepts a stick on a different node.
func TestAcceptWithoutNodeID(t *testing.T) {
	here, there := stick("garage", "", client.DeviceAvailable), stick("attic", "", client.DeviceAvailable)
	d := object("0658:0200 port 1-1 at garage")
	d.Status = statusOf(d, []client.Device{here})
	d.Spec.Hardware = "0658:0200 port 1-1 at attic"
	if s := statusOf(d, []client.Device{here, there}); !s.Is(serialdevice.Ready) || s.NodeID != there.NodeID.String() {
		t.Errorf("status is %+v, want Ready with the stick at attic", s)
	}
}
