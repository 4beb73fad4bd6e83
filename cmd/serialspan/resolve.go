package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

func (a *app) resolveCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "resolve NAME[@NODE]",
		Short: "Show which device a name means, and where it is",
		Args:  oneArg("NAME, NAME@NODE or LABEL=VALUE,..."),
	}
	asJSON := jsonFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		resolution, err := a.client().Resolve(c.Context(), args[0])
		if err != nil {
			return err
		}
		if *asJSON {
			return a.printJSON(client.ResolveAnswer{API: client.Version, Resolution: resolution})
		}
		a.printDevice(resolution.Device)
		return nil
	}
	return a.complete(c, deviceNames)
}

func (a *app) printDevice(d client.Device) {
	hardware := hardwareText(d.Hardware)
	if isKnownByPort(d) {
		hardware += " (known by its port)"
	}
	state := d.State.String()
	if d.User != "" {
		state += " by " + d.User
	}
	for _, line := range [][2]string{
		{"device", d.Name}, {"node", d.Node + " (" + d.NodeID.Short() + ")"}, {"kind", d.Kind}, {"state", state},
		{"line", d.Line}, {"hardware", hardware}, {"profile", d.Profile}, {"resets", resets(d)}, {"detail", d.Detail},
	} {
		if line[1] != "" {
			fmt.Fprintf(a.out, "%-13s %s\n", naming.Printable(line[0]), naming.Printable(line[1]))
		}
	}
}

// stickText describes the stick of a device, and where it is.
func stickText(d client.Device) string {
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

// isKnownByPort reports whether only the USB port tells the stick from others of its model.
func isKnownByPort(d client.Device) bool {
	return d.Hardware.VID != "" && !d.HasUniqueSerial()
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
