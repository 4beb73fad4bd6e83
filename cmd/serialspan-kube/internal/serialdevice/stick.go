package serialdevice

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
)

// NameOf returns the name of the SerialDevice for a device of the mesh. Kubernetes allows only small letters,
// digits and '-' there, so wyse1.home.arpa-serial becomes wyse1-home-arpa-serial.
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

// HardwareAtNodeID returns a Spec.Hardware that only this port of this node has. A reinstalled node has the
// same name and another NodeID.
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

// placeOf returns the text before the node's name.
func placeOf(d client.Device) string {
	if d.Hardware.VID == "" {
		return d.Hardware.Path + " at "
	}
	return serialOf(d) + " port " + d.Hardware.Port + " at "
}

// LastNode returns the name and the NodeID of the node that had the stick last. Each is "" if it is not known.
// Both are unknown after a person has changed Spec.Hardware. Version 0.1.0 records only the name.
func (d SerialDevice) LastNode() (name, id string) {
	if d.Status.Hardware != "" && d.Status.Hardware != d.Spec.Hardware {
		return "", ""
	}
	return d.Status.Node, d.Status.NodeID
}

// fits reports whether e can be the stick of Spec.Hardware. Only a stick with a unique serial number may
// change its node, and a gateway with standby. hadTwin says that the last node knows a twin of the stick.
func (d SerialDevice) fits(e client.Device, hadTwin bool) bool {
	if d.hasTakenOver(e) {
		return true
	}
	want := d.Spec.Hardware
	node, id := d.LastNode()
	if given, ok := nodeIDIn(want); ok {
		return e.NodeID == given && strings.HasPrefix(want, placeOf(e))
	}
	// A stick may report any serial number, also "port 1-1 at garage".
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

// nodeIDIn returns the NodeID in a text of HardwareAtNodeID.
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
// Several devices may fit, since the entry of a dead node stays for days. One that is plugged in goes first,
// and then the one at the last node. Choose fails if none fits, or if these rules leave several that are
// plugged in.
func (d SerialDevice) Choose(named []client.Device) (client.Device, bool) {
	node, id := d.LastNode()
	// The twin's own node forgets this when the last node dies. The entry of the dead node still says it.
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

// Query returns the attach.Config.Query for pods. It asks the agent for NAME@NODEID. So the SerialDevice decides
// which stick a name means, and no node needs "serialspan accept".
//
// If the store lacks the SerialDevice, the agent decides, as it does for other programs. This keeps pods
// working after a restart of this program while the API server is away.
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
