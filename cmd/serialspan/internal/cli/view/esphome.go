package view

import (
	"fmt"
	"net"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/registry/naming"
)

// ESPHome writes a table of the devices that are offered to Home Assistant to p. Instructions for adding them
// in Home Assistant follow the table.
func ESPHome(p *output.Page, answer client.ESPHomeAnswer) {
	if len(answer.Devices) == 0 {
		p.Note("no devices are offered to Home Assistant; offer one with \"serialspan attach NAME --esphome\"")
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

	if len(offered) > 0 {
		fmt.Fprintln(&p.Out)
		esphomeSteps(p, offered, answer.Key)
	}
}

// Offer writes the result of "serialspan attach --esphome" to p.
func Offer(p *output.Page, answer client.OfferAnswer) {
	d := answer.ESPHome
	if answer.Error != "" {
		p.Note("%s", answer.Error)
	}
	if d.State != client.ESPHomeOffered {
		p.Say("waiting to offer %s through ESPHome", d.Device)
		p.Note("\"serialspan esphome\" will then show its URL and key. To remove the offer: serialspan detach %s", naming.ShellWord(answer.ID))
		return
	}

	host := "localhost"
	if len(d.Addresses) > 0 {
		host, _, _ = net.SplitHostPort(d.Addresses[0])
	}
	p.Say("offered %s through ESPHome at host %s, port %d", d.Device, host, d.Port)
	if answer.Origin == client.OriginFile {
		p.Note("esphome.devices in the configuration already lists it")
	}
	fmt.Fprintln(&p.Out)
	esphomeSteps(p, []client.ESPHomeDevice{d}, answer.Key)

	if traits := profile.TraitsOf(d.Kind); !traits.IsZWave && !traits.IsZigbee {
		fmt.Fprintln(&p.Out)
		p.Say("For DSMR Smart Meter, use TCP instead. Through ESPHome, it stays unavailable after Home Assistant restarts:")
		fmt.Fprintf(&p.Out, "\n    serialspan attach %s --read-only --tcp 127.0.0.1:2001 --busy share\n", naming.ShellWord(d.Device))
	}
}

// esphomeSteps says what to enter in Home Assistant and in other programs.
func esphomeSteps(p *output.Page, offered []client.ESPHomeDevice, key string) {
	p.Say("In Home Assistant, open Settings, Devices & services. If the device is listed under Discovered, click Add.")
	p.Say("Otherwise, click Add integration, choose ESPHome, and enter the host and port shown above.")
	if key != "" {
		fmt.Fprintf(&p.Out, "When it asks for the encryption key, paste:\n\n    %s\n", naming.Printable(key))
	}

	var zwave, zigbee, others []client.ESPHomeDevice
	for _, d := range offered {
		switch traits := profile.TraitsOf(d.Kind); {
		case d.URL == "":
		case traits.IsZWave:
			zwave = append(zwave, d)
		case traits.IsZigbee:
			zigbee = append(zigbee, d)
		default:
			others = append(others, d)
		}
	}

	esphomeURLs(p, zwave, "In Z-Wave JS UI, use this as the serial port:")
	esphomeURLs(p, zigbee, "ZHA in Home Assistant lists the port automatically. Elsewhere, use this as the serial port:")
	esphomeURLs(p, others, "Integrations then list the port under Serial proxies. Where you have to type it, use:")
}

func esphomeURLs(p *output.Page, devices []client.ESPHomeDevice, heading string) {
	if len(devices) == 0 {
		return
	}
	fmt.Fprintln(&p.Out)
	p.Say("%s", heading)
	fmt.Fprintln(&p.Out)
	for _, d := range devices {
		fmt.Fprintf(&p.Out, "    %s  %s\n", naming.Printable(d.Device), naming.Printable(d.URL))
	}
}
