package resolver

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// RepublishAdvice says how to get back a name that this host has opened, and that its owner no longer publishes. An
// owner that loses its state also loses its publish commands. The result is "" if the query has another problem.
func (r *Resolver) RepublishAdvice(query string) string {
	query = strings.TrimSpace(query)
	opened, wasOpened := r.opened.Get()[query]
	if !wasOpened || !r.config.Registry.IsHeard(opened.NodeID) {
		return ""
	}
	if _, err := r.Resolve(query); !errors.Is(err, registry.ErrNotFound) || r.isPublishedElsewhere(opened) {
		return ""
	}

	expected := r.protections.Get()[query]
	port := opened.Hardware.Path
	if renamed, ok := r.config.Registry.Renamed(opened.opened()); ok {
		hasLostState := expected.Protection.IsKnown() && renamed.Device.Protection.IsKnown() && !expected.hasRecordOf(renamed)
		if !hasLostState {
			return "" // somebody has renamed it
		}
		port = renamed.Device.Name
	}
	return republishSteps(opened, expected.Protection, "", r.config.Cluster.NameOf(opened.NodeID), port)
}

// moveSteps says how to give an unplugged stick its name and its protection on the host where it has appeared.
func moveSteps(unplugged registry.Status, moved registry.Moved) string {
	device, host := unplugged.Device, cmp.Or(moved.NodeName, moved.Node.String())
	isDetected := device.IsPortable || moved.IsGuess
	kind := device.Kind
	if isDetected || kind == profile.KindSerial {
		kind = ""
	}

	steps := republishSteps(openedStick{Device: device.Name, Hardware: moved.Hardware}, device.Protection, kind, host, moved.Port)
	steps += ", and add any other options that it had on " + cmp.Or(unplugged.OwnerName, unplugged.Owner.String())
	if moved.IsGuess {
		steps += "; then run `serialspan accept " + naming.ShellWord(device.Name+"@"+host) + "` here"
	}
	return steps
}

// isPublishedElsewhere reports whether any host has the name of an opened stick, or a different host has the stick.
func (r *Resolver) isPublishedElsewhere(stick openedStick) bool {
	return slices.ContainsFunc(r.config.Registry.Devices(), func(s registry.Status) bool {
		hasMoved := s.Owner != stick.NodeID && s.Device.Hardware.IsSameStick(stick.Hardware)
		return hasMoved || s.Device.Name == stick.Device
	})
}

// republishSteps is RepublishAdvice for a stick on host. port is the argument for publish, or "" if it is unknown.
// givenKind is the kind that the stick is known to need as an option, or "".
func republishSteps(stick openedStick, was registry.Protection, givenKind, host, port string) string {
	hardware := stick.Hardware
	kind, was := chosenSettings(hardware, was)
	kind = cmp.Or(givenKind, kind)

	match := profile.MatchOf(profile.Candidate{Path: hardware.Path, Hardware: hardware}, !hardware.HasOwnSerial())
	if was.IsRestricted { // publish would open it to every member
		settings, _ := line.Parse(was.Line) // zero if it is empty
		rule := profile.Rule{
			Match: match, Name: stick.Device, Kind: kind, Line: settings, Protocol: profile.Protocol(was.Protocol),
			MaxStale: was.MaxStale, MaxStaleToDevice: was.MaxStaleToDevice,
		}
		keys := strings.TrimSuffix(strings.TrimPrefix(rule.YAML(), "- "), "}")
		return fmt.Sprintf("on %s, add `%s, allow: [NODEIDS]}` at the top of devices.rules, with the NodeIDs of the hosts that may use it",
			host, naming.Printable(keys))
	}

	steps := fmt.Sprintf("on %s, run `%s`", host, publishCommand(cmp.Or(port, "PORT"), stick.Device, kind, was))
	switch {
	case port != "":
		return steps
	case match.Serial != "":
		return steps + " (`serialspan ports` shows the PORT with the serial number " + naming.Printable(match.Serial) + ")"
	}
	return steps + " (`serialspan ports` shows the PORT of the stick in USB port " + naming.Printable(match.Port) + ")"
}

// chosenSettings returns the radio kind and the settings that a port does not get by itself. The others must not
// become options, which would override a later rule, and pass to a different model that replaces the stick.
//
// This host cannot tell whether a USB radio was detected or was given its profile, and assumes the former. If that
// is wrong, problem.DeviceWeakened names what the stick still lacks.
func chosenSettings(port registry.Hardware, was registry.Protection) (kind string, chosen registry.Protection) {
	isUSB := port.VID != ""
	if !isUSB {
		kind = cmp.Or(was.MaxStaleRadio, was.LineRadio)
	}

	lacksSources := !was.IsLineForAnyModel && was.LineRadio == "" // as stored by 0.9.0, where only a profile can set different limits
	switch {
	case was.MaxStaleRadio != "", lacksSources && was.MaxStale != was.MaxStaleToDevice:
		was.MaxStale, was.MaxStaleToDevice = 0, 0
	case was.MaxStaleToDevice == was.MaxStale:
		was.MaxStaleToDevice = 0
	}
	if (isUSB && was.LineRadio != "") || was.Line == line.Default().String() {
		was.Line = ""
	}
	return kind, was
}

// publishCommand returns the command that publishes a port with a name, a kind and the settings in p.
func publishCommand(port, name, kind string, p registry.Protection) string {
	command := "serialspan publish " + naming.ShellWord(port) + " --name " + naming.ShellWord(name)
	if kind != "" {
		command += " --kind " + naming.ShellWord(kind)
	}
	if p.Line != "" {
		command += " --line " + naming.ShellWord(p.Line)
	}
	if p.MaxStale > 0 {
		command += " --max-stale " + p.MaxStale.String()
	}
	if p.MaxStaleToDevice > 0 {
		command += " --max-stale-to-device " + p.MaxStaleToDevice.String()
	}
	if p.Protocol != "" {
		command += " --protocol " + naming.ShellWord(p.Protocol)
	}
	return command
}
