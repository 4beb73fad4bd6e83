package view

import (
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/registry/naming"
)

// SuggestAdapterSettings adds a note with the choice of settings, if a published port is a generic adapter that has
// none of them.
func SuggestAdapterSettings(p *output.Page, port client.SerialPort) {
	if lacksAdapterSetting(port) {
		noteAdapterSettings(p, fmt.Sprintf(`to drop late data or keep it longer, run "serialspan publish %s" with the option for what is connected:`,
			naming.ShellWord(port.Device)))
	}
}

// hintAtAdapterSettings adds the choice of settings once, if any port may be a generic adapter that is yet to be
// published.
func hintAtAdapterSettings(p *output.Page, answer client.PortsAnswer) {
	isCandidate := func(port client.SerialPort) bool {
		return port.IsUndecided() || (port.Device == "" && port.By == client.ByPublish)
	}
	if answer.Unasked == "" && slices.ContainsFunc(answer.Ports, isCandidate) {
		noteAdapterSettings(p, "when you publish a generic adapter, add --line; the rest is optional, and depends on what is connected:")
	}
}

func noteAdapterSettings(p *output.Page, heading string) {
	const optionWidth = 17

	p.Note("%s", heading)
	for _, e := range EquipmentChoices() {
		if !e.isInHints() {
			continue
		}

		option := e.Option
		if len(option) > optionWidth {
			fmt.Fprintf(&p.Notes, "  %s\n", naming.Printable(option))
			option = ""
		}

		description := e.Purpose
		if cautions := strings.TrimSpace(e.Caution + " " + e.Danger); cautions != "" {
			description += ". " + cautions
		}
		for _, text := range output.Wrap(description, p.Columns-optionWidth-4) {
			fmt.Fprintf(&p.Notes, "  %-*s  %s\n", optionWidth, naming.Printable(option), naming.Printable(text))
			option = ""
		}
	}
}

// lacksAdapterSetting reports whether nothing says what is connected to a published port, or what it needs in an
// outage. "max_stale: off" counts as a decision, unless it is the default.
func lacksAdapterSetting(port client.SerialPort) bool {
	kind := port.Settings.Kind
	isIdentified := kind.By == client.ByProfile && kind.Value != "serial"
	hasOwnProfile := profile.TraitsOf(kind.Value).HasOutageProfile
	if kind.Value == "" || isIdentified || hasOwnProfile {
		return false
	}

	if port.Settings.Protocol.Value == "modbus" { // a Modbus TCP server has it by default
		return false
	}

	settings := []client.PortSetting{port.Settings.Protocol, port.Settings.Hold, port.StaleLimits.MaxStale, port.StaleLimits.MaxStaleToDevice}
	return !slices.ContainsFunc(settings, func(s client.PortSetting) bool {
		return s.Value != "" && s.By != client.ByDefault
	})
}
