package view

import (
	"fmt"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/registry/naming"
)

// ESPHome writes a table of the devices that are offered to Home Assistant to p. Instructions for adding them
// in Home Assistant follow the table.
func ESPHome(p *output.Page, answer client.ESPHomeAnswer) {
	if len(answer.Devices) == 0 {
		p.Note("no devices are offered to Home Assistant; add them to the configuration: esphome: {devices: [NAME]}; \"serialspan devices\" lists the names")
		return
	}

	t := output.Table{Header: []string{"DEVICE", "KIND", output.StateColumn, "HOST", "PORT", "CLIENTS"}}
	var offered []client.ESPHomeDevice
	for _, d := range answer.Devices {
		host, port := "-", "-"
		if d.Port != 0 {
			port = fmt.Sprint(d.Port)
		}
		if len(d.Addresses) > 0 {
			host = strings.TrimSuffix(d.Addresses[0], ":"+port)
		}
		if d.State == client.ESPHomeOffered {
			offered = append(offered, d)
		}

		t.Add(d.Device, output.Dash(d.Kind), string(d.State), host, port, output.Dash(strings.Join(d.Clients, ", ")))
		switch {
		case d.Why != "":
			p.Note("%s: %s", d.Device, d.Why)
		case d.Hidden && d.Network == "":
			p.Note("%s: Home Assistant cannot see this Z-Wave stick until its network ID is known; "+
				"the agent queries the stick every 30 s while it is not in use", d.Device)
		case d.Hidden:
			p.Note("%s: another program is using it, so it is not announced to Home Assistant", d.Device)
		}
	}
	t.Write(p)

	if len(offered) == 0 {
		return
	}
	fmt.Fprintln(&p.Out)
	p.Say("In Home Assistant, open Settings, Devices & services. If the device is listed under Discovered, click Add.")
	p.Say("Otherwise, click Add integration, choose ESPHome, and enter the HOST and PORT shown above.")
	if answer.Key != "" {
		fmt.Fprintf(&p.Out, "When it asks for the encryption key, paste:\n\n    %s\n", naming.Printable(answer.Key))
	}

	for _, kind := range [][2]string{
		{"zwave", "In Z-Wave JS UI, use this as the serial port:"},
		{"zigbee", "ZHA in Home Assistant lists the port automatically. Elsewhere, use this as the serial port:"},
	} {
		first := true
		for _, d := range offered {
			if d.Kind != kind[0] || d.URL == "" {
				continue
			}
			if first {
				fmt.Fprintln(&p.Out)
				p.Say("%s", kind[1])
				fmt.Fprintln(&p.Out)
				first = false
			}
			fmt.Fprintf(&p.Out, "    %s  %s\n", naming.Printable(d.Device), naming.Printable(d.URL))
		}
	}
}
