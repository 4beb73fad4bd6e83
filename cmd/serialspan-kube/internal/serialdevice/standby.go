package serialdevice

import (
	"cmp"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry"
)

// anyMember is the Status.Standby of a rule with "standby: true".
const anyMember = "all"

// StandbyOf returns the Status.Standby for a device.
func StandbyOf(d client.Device) string {
	return trustsOf(d, d.NodeID.String())
}

// trustsOf returns the hosts that the given node trusts to take over the gateway d, in the format of
// Status.Standby. It returns "" if the agent knows no standby rule of that node for d.
func trustsOf(d client.Device, node string) string {
	at := slices.IndexFunc(d.Standby, func(h registry.StandbyHost) bool { return h.Node.String() == node })
	if at < 0 {
		return ""
	}
	if d.Standby[at].Trusts.All {
		return anyMember
	}
	var ids []string
	for _, id := range d.Standby[at].Trusts.IDs {
		ids = append(ids, id.String())
	}
	return strings.Join(ids, ",")
}

// hasTakenOver reports whether e is the gateway in Spec.Hardware, published either by its last node or by
// a host that the last node trusts as a standby. If the agent does not know the last node's rule, for
// example after a power cut, the trusted hosts come from Status.Standby.
func (d SerialDevice) hasTakenOver(e client.Device) bool {
	if len(e.Standby) == 0 || !strings.HasPrefix(d.Spec.Hardware, placeOf(e)) {
		return false
	}
	_, last := d.LastNode()
	remembered := d.Status.Standby
	if last == "" {
		last, remembered = d.firstNode(e), ""
	}
	trusts := cmp.Or(trustsOf(e, last), remembered)
	return last == e.NodeID.String() || trusts == anyMember || slices.Contains(strings.Split(trusts, ","), e.NodeID.String())
}

// firstNode returns the NodeID of the host that Spec.Hardware names. It is needed when the status has no
// NodeID. If Spec.Hardware has only a host name, exactly one host of the gateway e must have that name.
// Otherwise firstNode returns "".
func (d SerialDevice) firstNode(e client.Device) (node string) {
	if given, ok := nodeIDIn(d.Spec.Hardware); ok {
		return given.String()
	}
	for _, h := range e.Standby {
		if d.Spec.Hardware != placeOf(e)+h.NodeName {
			continue
		}
		if node != "" {
			return ""
		}
		node = h.Node.String()
	}
	return node
}
