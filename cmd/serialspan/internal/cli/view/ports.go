package view

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/registry/naming"
)

// Ports adds the table of the serial ports, and explains why each unpublished port is not published.
func Ports(p *output.Page, answer client.PortsAnswer) {
	t := output.Table{Header: []string{"PORT", "DEVICE", "USED BY", "PRODUCT"}}
	var rules, empty []string
	unseen := ""
	for _, one := range answer.Ports {
		if isPlaceholder(one) {
			empty = append(empty, one.Path) // a host may have 32 of these, so list them in one note
			continue
		}
		if one.Unseen != "" {
			unseen = one.Unseen
			one.User = "unknown"
		}
		t.Add(portLabel(one), output.Dash(one.Device), output.Dash(one.User), output.Dash(ProductOf(one)))
		if one.Rule != "" && one.RuleBefore == "" {
			rules = append(rules, one.Rule)
		}
	}
	t.Write(p)

	serialNumbers(p, answer.Ports)
	gateways(p, answer.Gateways)
	portSettings(p, answer.Ports)
	ruleEdits(p, answer.Ports)

	if len(rules) > 0 {
		fmt.Fprintln(&p.Out)
		p.Say("published from the command line; to use the configuration file instead, add this under devices.rules:")
		for _, rule := range rules {
			fmt.Fprintf(&p.Out, "    %s\n", naming.Printable(rule))
		}
	}

	for _, one := range answer.Ports {
		switch {
		case one.Why == "" || isPlaceholder(one):
		case one.Device == "" && answer.Unasked == "":
			p.Note("%s is not published: %s", one.ShortPath(), WhyAndNext(one))
		default:
			p.Note("%s: %s", one.ShortPath(), WhyAndNext(one))
		}
	}
	hintAtAdapterSettings(p, answer)
	if unseen != "" {
		p.Note("a port whose user is unknown may be in use: %s", unseen)
	}
	if len(empty) > 0 {
		p.Note("%s: no hardware is connected to them", output.Few(empty))
	}
	if answer.Unasked != "" {
		p.Note("cannot tell whether they are published: %s", answer.Unasked)
	}
}

// portLabel returns the text of the column PORT.
func portLabel(port client.SerialPort) string {
	if port.IsUnplugged {
		return "(unplugged)"
	}
	return port.Path
}

// isPlaceholder reports whether a port is a tty without hardware: it is skipped, and has no device and no next step.
func isPlaceholder(port client.SerialPort) bool {
	return port.Skip != "" && port.Next == "" && port.Device == ""
}

// serialNumbers adds the serial number of each port that has one. They are not a column of the table,
// where a narrow terminal would cut them off.
func serialNumbers(p *output.Page, ports []client.SerialPort) {
	var lines []string
	for _, one := range ports {
		if one.Hardware.Serial != "" && !one.IsUnplugged {
			lines = append(lines, one.Path+": "+one.Hardware.Serial)
		}
	}

	if len(lines) > 0 {
		fmt.Fprintln(&p.Out, "\nserial numbers")
	}
	for _, text := range lines {
		fmt.Fprintf(&p.Out, "  %s\n", naming.Printable(text))
	}
}

// portSettings adds the settings of the published ports. It groups them by source, such as a rule or a
// profile.
func portSettings(p *output.Page, ports []client.SerialPort) {
	for _, one := range ports {
		var places []string
		settings := map[string][]string{}
		for key, s := range one.AllSettings() {
			if s.Value == "" {
				continue
			}
			if settings[s.By] == nil {
				places = append(places, s.By)
			}
			text := key + " " + s.Value
			if s.Overrides != "" {
				text += " (its rule says " + s.Overrides + ")"
			}
			settings[s.By] = append(settings[s.By], text)
		}

		if access := one.Access; access.By != "" {
			places = append(places, access.By)
			settings[access.By] = []string{"allow [" + access.Allow + "]"}
			if access.AllowRead != "" {
				settings[access.By] = append(settings[access.By], "allow_read ["+access.AllowRead+"]")
			}
		}

		if len(places) > 0 {
			fmt.Fprintln(&p.Out)
			p.Say("settings of %s", one.Device)
		}
		for _, by := range places {
			indent := "  "
			for _, text := range output.Wrap("by "+by+": "+strings.Join(settings[by], ", "), p.Columns-4) {
				fmt.Fprintln(&p.Out, naming.Printable(indent+text))
				indent = "    "
			}
		}
	}
}

// ruleEdits adds the advice for each port that has a rule, and further settings from a command.
func ruleEdits(p *output.Page, ports []client.SerialPort) {
	const intro = "%s has options from the command line; to have them in the configuration file, "
	for _, one := range ports {
		switch edit, name := one.RuleEdit, cmp.Or(one.Device, one.Path); {
		case edit.Keys != "":
			fmt.Fprintln(&p.Out)
			p.Say(intro+"set these keys in its existing rule (%s):", name, edit.Rule)
			fmt.Fprintf(&p.Out, "    %s\n", naming.Printable(edit.Keys))
		case one.RuleBefore != "" && !one.IsConfigured:
			fmt.Fprintln(&p.Out)
			p.Say(intro+"put this before the rule that it shares with other ports (%s):", name, one.RuleBefore)
			fmt.Fprintf(&p.Out, "    %s\n", naming.Printable(one.Rule))
		}
	}
}

// gateways adds the table of the gateways on the network, and how to publish them.
func gateways(p *output.Page, all []client.Gateway) {
	if len(all) == 0 {
		return
	}
	t := output.Table{Header: []string{"GATEWAY", "DEVICE", "IP", "ANNOUNCED AS"}}
	for _, g := range all {
		t.Add(g.Address, output.Dash(g.Device), g.IP, strings.TrimSpace(g.Name+" "+g.Serial))
	}
	fmt.Fprintln(&p.Out)
	t.Write(p)
	for _, g := range all {
		if g.Device == "" {
			p.Note("to publish %s: serialspan publish %s --name NAME --kind %s",
				naming.Printable(g.Name), naming.ShellWord(g.Address), naming.ShellWord(cmp.Or(g.Kind, "serial")))
		}
	}
}

// WhyAndNext returns what is wrong with a port, and the next step if there is one.
func WhyAndNext(p client.SerialPort) string {
	if p.Next == "" {
		return p.Why
	}
	return p.Why + "; " + p.Next
}

// ProductOf describes a port by the manufacturer, product name and USB IDs that its hardware reports.
func ProductOf(p client.SerialPort) string {
	text := p.Product
	if !strings.HasPrefix(strings.ToLower(text), strings.ToLower(p.Manufacturer)) {
		text = strings.TrimSpace(p.Manufacturer + " " + text)
	}
	switch ids := p.Hardware.VID + ":" + p.Hardware.PID; {
	case ids == ":":
		return cmp.Or(text, p.Driver)
	case text == "":
		return ids
	default:
		return text + " (" + ids + ")"
	}
}
