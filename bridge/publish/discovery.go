package publish

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/inventory"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/registry"
)

// discovery provides the defaults of Ports. It translates the kernel's view of the ports into the one
// that rules and stored names use. It is safe for concurrent use.
type discovery struct {
	host   port.Host
	buses  *busNumbers
	stored []Named               // the saved names, as they were at startup
	policy func() profile.Policy // returns the current policy; only list and withoutTTY call it
}

func newDiscovery(host port.Host, config Config) *discovery {
	buses := &busNumbers{present: host.Buses, save: config.OnUSBBuses, known: config.USBBuses}
	if buses.save == nil {
		buses.save = func([]USBBus) {}
	}
	return &discovery{host: host, buses: buses, stored: config.Names, policy: func() profile.Policy { return config.Policy }}
}

// list implements Ports.Discover.
func (d *discovery) list() ([]profile.Candidate, error) {
	policy := d.policy()
	found, err := d.host.List(pathsOf(policy))
	if err != nil {
		return nil, err
	}
	candidates := d.asCandidates(found...)
	for i, c := range candidates {
		if !found[i].IsRenamed {
			continue
		}
		if path := d.identifyingPath(c, policy); path != "" && inventory.Key(c) != inventory.Key(profile.Candidate{Path: path}) {
			candidates[i] = profile.Candidate{Path: path}
		}
	}
	return candidates, nil
}

// identifyingPath returns the path by which the port c is already known. c has a renamed device node.
// The result is "" if the port is new, or is known by its hardware.
//
// Releases up to 0.4.0 store such a port by its path. Adding its USB IDs would change its key, and a
// profile would then change its name and line settings. So it remains a plain path until the user
// replaces its rule with one that matches the hardware.
func (d *discovery) identifyingPath(c profile.Candidate, policy profile.Policy) string {
	for _, choice := range policy.Choices {
		if choice.Match.OnlyPath() && choice.Match.Matches(c) {
			return choice.Match.Path
		}
	}
	isStoredByHardware := func(n Named) bool { return n.Path == c.Path && inventory.Key(n.Candidate) == inventory.Key(c) }
	if slices.ContainsFunc(d.stored, isStoredByHardware) {
		return ""
	}
	matches := slices.DeleteFunc(ruleset.MatchesOf(policy), func(m profile.Match) bool { return !m.Matches(c) })
	if at := slices.IndexFunc(matches, profile.Match.OnlyPath); at >= 0 && d.isStoredByPath(matches[at].Path) {
		return matches[at].Path
	}
	if len(matches) == 0 && d.isStoredByPath(c.Path) {
		return c.Path // after its rule is removed, a profile must not publish the port without its restrictions
	}
	return ""
}

func (d *discovery) isStoredByPath(path string) bool {
	return slices.ContainsFunc(d.stored, func(n Named) bool { return n.Path == path && n.Hardware.VID == "" })
}

// exists implements Ports.Exists. It ignores the leftover device node of an unplugged stick. Otherwise
// that node would become a separate port, and would get the stick's name.
func (d *discovery) exists(path string) bool {
	return port.Exists(path) && (d.isStoredByPath(path) || !d.host.IsStale(path))
}

// replug implements Ports.Replug.
func (d *discovery) replug(place, ids string) (switched bool, err error) {
	_, toKernel := d.buses.current()
	kernelPlace, ok := toKernel.translate(place)
	if !ok && len(toKernel) > 0 { // the kernel may use this number for a different bus
		return false, fmt.Errorf("replug USB device %s: %w, and so is its USB controller", place, port.ErrGone)
	}
	return replugUSB(d.host, kernelPlace, ids)
}

// asCandidates converts ports, and gives them stable bus numbers.
func (d *discovery) asCandidates(found ...port.Candidate) []profile.Candidate {
	toStable, _ := d.buses.current()
	candidates := make([]profile.Candidate, 0, len(found))
	for _, f := range found {
		c := profile.Candidate{Path: f.Path, Product: f.Product, Manufacturer: f.Manufacturer, Driver: f.Driver, Skip: string(f.Skip)}
		if f.VID != "" {
			place, _ := toStable.translate(f.PortPath)
			c.Hardware = registry.Hardware{VID: f.VID, PID: f.PID, Serial: f.Serial, Interface: f.Interface, Port: place}
			release, _ := strconv.ParseUint(f.Release, 16, 16) // 0 if the text is empty
			class, _ := strconv.ParseUint(f.Class, 16, 8)
			number, _ := strconv.ParseUint(f.PortNumber, 10, 8)
			c.Release = uint16(release)
			c.Class = uint8(class)
			c.PortNumber = uint8(number)
		}
		candidates = append(candidates, c)
	}
	return candidates
}

// pathsOf returns the local paths in all rules and choices.
func pathsOf(policy profile.Policy) (paths []string) {
	for _, m := range ruleset.MatchesOf(policy) {
		if m.Path != "" && !profile.IsGateway(m.Path) {
			paths = append(paths, m.Path)
		}
	}
	return paths
}
