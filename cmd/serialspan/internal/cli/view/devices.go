package view

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/mesh/spelling"
	"github.com/serialspan/serialspan/registry"
)

// Devices adds the table of the devices, and notes on those that need attention.
func Devices(p *output.Page, answer client.DevicesAnswer) {
	if answer.Starting {
		p.Note(startingNote)
	} else if len(answer.Devices) == 0 {
		p.Note("no devices are published; \"serialspan nodes\" shows whether the other hosts are online")
	}

	t := output.Table{Header: []string{"NAME", "HOST", "KIND", "PROFILE", output.StateColumn, "USER", "PRODUCT"}}
	t.Optional = []string{"PROFILE", "PRODUCT", "KIND"}
	conflict := false
	for _, d := range answer.Devices {
		name := d.Name
		if d.Conflict {
			name = AtNode(d, answer.Devices)
			conflict = true
		}
		t.Add(name, d.Node, output.Dash(d.Kind), output.Dash(d.Profile), d.State.String(), output.Dash(d.User), output.Dash(d.Product))
	}
	t.Write(p)

	for _, d := range answer.Devices {
		isUsedByOtherProgram := d.State == client.DeviceInUse && d.User == ""
		if (d.State == client.DeviceFault || isUsedByOtherProgram) && d.Detail != "" {
			p.Note("%s@%s: %s", d.Name, d.Node, d.Detail)
		}
		if text := standbyText(d); text != "" {
			p.Note("%s is %s", d.Name, text)
		}
		if d.Silent != "" && d.State != client.DeviceAway {
			p.Note("%s@%s is silent: %s", d.Name, d.Node, d.Silent)
		}
	}

	var unpublished, byCommand []string
	for _, one := range answer.Ports {
		switch {
		case one.By == client.ByCommand && one.Device != "":
			byCommand = append(byCommand, one.Device)
		case one.IsUndecided():
			unpublished = append(unpublished, one.Path)
		}
	}
	if len(unpublished) > 0 {
		p.Note("not published on this host: %s; see \"serialspan ports\" for details", output.Few(unpublished))
	}
	if len(byCommand) > 0 {
		p.Note("published from the command line on this host: %s; \"serialspan ports\" shows their rules", output.Few(byCommand))
	}

	if conflict {
		p.Note("a device listed as NAME@NODE has the same name as another stick; " +
			"open it as NAME@NODE, or rename it on its host: serialspan publish NAME --name OTHER")
	}

	var byNumber []string
	for _, d := range answer.Devices {
		if isKnownByCOMNumber(d) {
			byNumber = append(byNumber, d.Name)
		}
	}
	if len(byNumber) > 0 {
		p.Note("identified only by COM number (no unique serial number): %s; "+
			"Windows may assign that number to a different stick in the same USB port", output.Few(byNumber))
	}
	for _, names := range indistinguishableSticks(answer.Devices) {
		p.Note("%s have no serial numbers, so only their USB ports tell them apart: if you swap the ports, you swap the names", strings.Join(names, " and "))
	}
}

// AtNode returns NAME@NODE for d. NODE is the host's name, unless all has a device of the same name on a
// different host of the same name, as after a reinstall. In that case NODE is the short NodeID.
func AtNode(d client.Device, all []client.Device) string {
	if slices.ContainsFunc(all, func(o client.Device) bool { return o.NodeID != d.NodeID && o.Node == d.Node && o.Name == d.Name }) {
		return d.Name + "@" + d.NodeID.Short()
	}
	return d.Name + "@" + d.Node
}

// indistinguishableSticks returns groups of device names. The sticks in a group are on the same host, are the
// same model, and have no unique serial number. Only their USB ports tell them apart.
func indistinguishableSticks(devices []client.Device) (groups [][]string) {
	names := map[string][]string{}
	var models []string
	for _, d := range devices {
		if !isKnownByPort(d) || isKnownByCOMNumber(d) {
			continue
		}
		model := d.NodeID.String() + d.Hardware.VID + d.Hardware.PID + d.Hardware.Interface
		if names[model] == nil {
			models = append(models, model)
		}
		names[model] = append(names[model], d.Name)
	}
	for _, model := range models {
		if len(names[model]) > 1 {
			groups = append(groups, names[model])
		}
	}
	return groups
}

// Device prints the properties of one device, one per line.
func Device(w io.Writer, d client.Device) {
	p := output.NewPage(w)
	hardware := hardwareText(d.Hardware)
	if isKnownByCOMNumber(d) {
		hardware += " (identified by COM number)"
	} else if isKnownByPort(d) {
		hardware += " (identified by its port)"
	}
	state := d.State.String()
	if d.User != "" {
		state += " by " + d.User
	}

	for _, line := range [][2]string{
		{"device", d.Name}, {"host", d.Node + " (" + d.NodeID.Short() + ")"}, {"kind", d.Kind}, {"state", state},
		{"line", d.Line}, {"hardware", hardware}, {"profile", d.Profile}, {"resets", resets(d)}, {"detail", d.Detail}, {"silent", d.Silent},
	} {
		if line[1] != "" {
			p.Line(line[0], "%s", line[1])
		}
	}
	_ = p.Write(w, w)
}

// StickText describes a device's hardware and names its host.
func StickText(d client.Device) string {
	if d.Node == "" {
		return d.Name
	}
	return fmt.Sprintf("%s: the stick %s at %s (%s)", d.Name, hardwareText(d.Hardware), d.Node, d.NodeID.Short())
}

func hardwareText(h registry.Hardware) string {
	if h.VID == "" {
		return h.Path
	}
	text := h.VID + ":" + h.PID
	for _, part := range []string{h.Serial, h.Interface, h.Port} {
		if part != "" {
			text += " " + part
		}
	}
	return text
}

// isKnownByPort reports whether only the USB port distinguishes the stick from others of the same model.
func isKnownByPort(d client.Device) bool {
	return d.Hardware.VID != "" && !d.HasUniqueSerial()
}

// isKnownByCOMNumber reports whether the device is on a Windows host and is identified only by its COM number.
func isKnownByCOMNumber(d client.Device) bool {
	_, isCOM := spelling.COMPort(cmp.Or(d.Hardware.Port, d.Hardware.Path))
	return isCOM && !d.HasUniqueSerial()
}

// resets lists the reset recipes of a device.
func resets(d client.Device) string {
	var names []string
	for _, capability := range d.Capabilities {
		if name, ok := strings.CutPrefix(capability, "reset:"); ok {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// standbyText describes a gateway with failover: which host connects to it, and which hosts stand by. It
// returns "" for other devices.
func standbyText(d client.Device) string {
	if len(d.Standby) == 0 {
		return ""
	}

	var dial, standBy, barred, offline []string
	for _, h := range d.Standby {
		switch name := cmp.Or(h.NodeName, h.Node.Short()); {
		case !h.IsAlive, isReplaced(h, d):
			offline = append(offline, name)
		case h.Role.Dials():
			dial = append(dial, name)
		case h.Role == registry.RoleBarred || (h.Node != d.NodeID && !d.Standby[0].Trusts.Has(h.Node)):
			barred = append(barred, name)
		default:
			standBy = append(standBy, name)
		}
	}

	parts := []string{"dialled by " + cmp.Or(output.Few(dial), "no host"), "standing by: " + cmp.Or(output.Few(standBy), "no host")}
	if len(barred) > 0 {
		parts = append(parts, "may not take over: "+output.Few(barred))
	}
	if len(offline) > 0 {
		parts = append(parts, "offline: "+output.Few(offline))
	}
	return strings.Join(parts, "; ")
}

// isReplaced reports whether h still claims to be connected to the gateway, although the device's current
// owner has taken over. Such a host is offline, but gossip has not detected that yet.
func isReplaced(h registry.StandbyHost, d client.Device) bool {
	return h.Role == registry.RoleConnected && h.Term < d.Standby[0].Term
}
