package main

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/output"
)

func (a *app) devicesCommand() *cobra.Command {
	return listing[client.DevicesAnswer]{
		use: "devices", short: "List the serial devices of the cluster", list: client.ListDevices, aliases: []string{"ls"},
		get: func(ctx context.Context, c *client.Client) (client.DevicesAnswer, error) {
			return c.DevicesAnswer(ctx)
		},
		print: printDevices,
	}.command(a)
}

func printDevices(p *output.Page, answer client.DevicesAnswer) {
	if len(answer.Devices) == 0 {
		p.Note("no devices are published; \"serialspan nodes\" shows whether the other machines are there")
	}
	t := output.Table{Header: []string{"NAME", "NODE", "KIND", "PROFILE", output.StateColumn, "USER", "PRODUCT"}}
	conflict := false
	for _, d := range answer.Devices {
		name := d.Name
		if d.Conflict {
			name, conflict = d.Name+"@"+d.Node, true
		}
		t.Add(name, d.Node, output.Dash(d.Kind), output.Dash(d.Profile), d.State.String(), output.Dash(d.User), output.Dash(d.Product))
	}
	t.Write(p)
	for _, d := range answer.Devices {
		if (d.State == client.DeviceFault || d.State == client.DeviceInUse && d.User == "") && d.Detail != "" {
			p.Note("%s@%s: %s", d.Name, d.Node, d.Detail)
		}
	}
	var left, chosen []string
	for _, one := range answer.Ports {
		switch {
		case one.By == client.ByCommand && one.Device != "":
			chosen = append(chosen, one.Device)
		case one.IsUndecided():
			left = append(left, one.Path)
		}
	}
	if len(left) > 0 {
		p.Note("not published on this machine: %s; \"serialspan ports\" says why, and what to do", output.Few(left))
	}
	if len(chosen) > 0 {
		p.Note("published by command on this machine: %s; \"serialspan ports\" shows their rules", output.Few(chosen))
	}
	if conflict {
		p.Note("a device listed as NAME@NODE has the same name as another stick; open it as NAME@NODE, or give it another name on its node: serialspan publish NAME --name OTHER")
	}
	for _, names := range twins(answer.Devices) {
		p.Note("%s have no serial numbers, so only their USB ports tell them apart: if you swap the ports, you swap the names", strings.Join(names, " and "))
	}
}

// twins returns groups of sticks of one model without serial numbers, by name. Only their USB
// ports tell them apart.
func twins(devices []client.Device) (groups [][]string) {
	names := map[string][]string{}
	var makes []string
	for _, d := range devices {
		if !isKnownByPort(d) {
			continue
		}
		model := d.NodeID.String() + d.Hardware.VID + d.Hardware.PID
		if names[model] == nil {
			makes = append(makes, model)
		}
		names[model] = append(names[model], d.Name)
	}
	for _, model := range makes {
		if len(names[model]) > 1 {
			groups = append(groups, names[model])
		}
	}
	return groups
}
