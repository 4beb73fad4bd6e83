package serialdevice

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
)

// NameOf returns the name of the SerialDevice for a device of the mesh. Kubernetes allows only lower-case
// letters, digits and '-' there, so wyse1.home.arpa-serial becomes wyse1-home-arpa-serial.
func NameOf(device string) string {
	return strings.TrimRight(strings.NewReplacer(".", "-", "_", "-").Replace(strings.ToLower(device)), "-")
}

// HardwareOf returns the Spec.Hardware for a device. It has one of the first three forms:
//
//	0658:0200 A1B2C3D4                      a stick with a unique serial number, at any node
//	0658:0200 port 1-1 at garage            a stick without one
//	/dev/ttyS1 at garage                    a port without USB
//	0658:0200 port 1-1 at garage (NODEID)   see HardwareAtNodeID
func HardwareOf(d client.Device) string {
	if d.HasUniqueSerial() {
		return serialOf(d)
	}
	return placeOf(d) + d.Node
}

// HardwareAtNodeID returns a Spec.Hardware that matches only this port on this node. It includes the
// NodeID, because a reinstalled node has the same name but a different NodeID.
func HardwareAtNodeID(d client.Device) string {
	return placeOf(d) + d.Node + " (" + d.NodeID.String() + ")"
}

func serialOf(d client.Device) string {
	h := d.Hardware
	text := strings.TrimSpace(h.VID + ":" + h.PID + " " + h.Serial)
	if h.Interface != "" && h.Interface != "00" {
		text += " interface " + h.Interface
	}
	return text
}

// placeOf returns the part of Spec.Hardware that comes before the node's name, such as "/dev/ttyS1 at ".
func placeOf(d client.Device) string {
	if d.Hardware.VID == "" {
		return d.Hardware.Path + " at "
	}
	return serialOf(d) + " port " + d.Hardware.Port + " at "
}

// LastNode returns the name and the NodeID of the node that last had the stick. Each is "" if it is
// unknown. Both are unknown after a user has changed Spec.Hardware. Version 0.1.0 records only the name.
func (d SerialDevice) LastNode() (name, id string) {
	if d.Status.Hardware != "" && d.Status.Hardware != d.Spec.Hardware {
		return "", ""
	}
	return d.Status.Node, d.Status.NodeID
}

// fits reports whether e can be the stick that Spec.Hardware describes. Only a stick with a unique serial
// number, or a gateway with standby, may move to a different node. hadTwin is true if the last node knew
// of a twin, which is a second stick with the same serial number.
func (d SerialDevice) fits(e client.Device, hadTwin bool) bool {
	if d.hasTakenOver(e) {
		return true
	}

	want := d.Spec.Hardware
	node, id := d.LastNode()
	if given, ok := nodeIDIn(want); ok {
		return e.NodeID == given && strings.HasPrefix(want, placeOf(e))
	}

	// A stick can report any text as its serial number, even "port 1-1 at garage".
	bySerial := want == serialOf(e) && !strings.Contains(want, " at ")
	switch {
	case bySerial && e.HasUniqueSerial() && !hadTwin:
		return true
	case id != "":
		return e.NodeID.String() == id && (want == serialOf(e) || strings.HasPrefix(want, placeOf(e)))
	case bySerial: // the serial number counted as unique when Spec.Hardware was written
		return node == "" || node == e.Node
	}
	return want == placeOf(e)+e.Node || want == HardwareOf(e)
}

// CanBe reports whether e, under any name, can be the stick of this SerialDevice. A twin with the same serial
// number may match too, so use Choose to give a stick to a pod.
func (d SerialDevice) CanBe(e client.Device) bool { return d.fits(e, false) }

// nodeIDIn extracts the NodeID from a result of HardwareAtNodeID.
func nodeIDIn(hardware string) (identity.NodeID, bool) {
	last := hardware[strings.LastIndexByte(hardware, ' ')+1:]
	id, err := identity.ParseNodeID(strings.Trim(last, "()"))
	return id, err == nil && strings.HasPrefix(last, "(")
}

// Plugged returns the devices that are not away.
func Plugged(all []client.Device) []client.Device {
	return slices.DeleteFunc(slices.Clone(all), func(e client.Device) bool { return e.State == client.DeviceAway })
}

// Choose returns the stick of this SerialDevice among the devices with its name. The controller and the nodes
// both use it, so pods get the stick that the status describes.
//
// Several devices may fit, since the registry keeps the entry of an offline node for days. Choose prefers
// a device that is plugged in, and then the device at the last node. It fails if no device fits, or if
// these rules leave several devices that are plugged in.
func (d SerialDevice) Choose(named []client.Device) (client.Device, bool) {
	node, id := d.LastNode()
	// When the last node goes offline, the twin's own node clears HasTwin. The offline node's entry still has it.
	hadTwin := slices.ContainsFunc(named, func(e client.Device) bool { return e.HasTwin && e.NodeID.String() == id })
	fit := slices.DeleteFunc(slices.Clone(named), func(e client.Device) bool { return !d.fits(e, hadTwin) })
	if plugged := Plugged(fit); len(plugged) > 0 {
		fit = plugged
	}
	if last := slices.DeleteFunc(slices.Clone(fit), func(e client.Device) bool {
		return e.NodeID.String() != id && (id != "" || e.Node != node)
	}); len(last) > 0 {
		fit = last
	}
	if len(fit) == 0 || (len(fit) > 1 && fit[0].State != client.DeviceAway) {
		return client.Device{}, false
	}
	return fit[0], true
}

// Query returns the attach.Config.Query for pods. It resolves a name to NAME@NODEID. So the SerialDevice
// decides which stick a name means, and no node needs "serialspan accept".
//
// If the store lacks the SerialDevice, the agent decides, as it does for other programs. This keeps pods
// working if this program restarts while the API server is unavailable.
func (s Store) Query(agent *client.Client) func(ctx context.Context, name string) (string, error) {
	return func(ctx context.Context, name string) (string, error) {
		answer, err := agent.DevicesAnswer(ctx)
		if err != nil {
			return "", err
		}
		named := slices.DeleteFunc(answer.Devices, func(e client.Device) bool { return NameOf(e.Name) != name })
		if len(named) == 0 && answer.Starting {
			return "", fmt.Errorf("device %q: the agent has just started and has not heard from all members yet; wait a few seconds", name)
		}
		if len(named) == 0 {
			return "", fmt.Errorf("no member of the cluster publishes device %q; see: kubectl describe serialdevice %s", name, name)
		}

		d, known, err := s.Get(name)
		switch {
		case err != nil:
			return "", err
		case !known && slices.ContainsFunc(named, func(e client.Device) bool { return e.Name != named[0].Name }):
			return name, nil
		case !known:
			return named[0].Name, nil
		}

		stick, ok := d.Choose(named)
		if !ok {
			return "", fmt.Errorf("a different stick has the name %q; to accept it, see: kubectl describe serialdevice %s", name, name)
		}
		return stick.Name + "@" + stick.NodeID.String(), nil
	}
}
