package registry

import (
	"fmt"
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry/naming"
)

// Limits of the sightings in a list.
const (
	maxSightings    = 8
	maxSightingPort = 64 // bytes
)

// Sighting is a host's report that it has the stick of another host's unplugged device, and does not publish it. Nothing
// but advice depends on it, because any member can claim that.
type Sighting struct {
	Owner identity.NodeID `cbor:"1,keyasint"` // the host from which the stick is unplugged
	Name  string          `cbor:"2,keyasint"` // the device's name there
	Port  string          `cbor:"3,keyasint"` // selects the stick in "serialspan publish" on the reporting host
}

// validSightings returns a copy of the first valid items. As with Standby, an invalid item does not invalidate its list.
func validSightings(all []Sighting) (valid []Sighting) {
	for _, s := range all {
		isValid := naming.Check(s.Name) == nil && s.Port != "" && checkText("port", s.Port, maxSightingPort) == nil
		if isValid && len(valid) < maxSightings {
			valid = append(valid, s)
		}
	}
	return valid
}

// OwnSightings publishes this host's sightings in a Registry. It is safe for concurrent use.
type OwnSightings struct{ Registry *Registry }

// Set replaces the sightings, and returns the messages to broadcast. Before the first Publish it only stores them.
func (o OwnSightings) Set(all []Sighting) ([]Message, error) {
	r := o.Registry
	r.mu.Lock()
	defer r.mu.Unlock()

	before := r.own.sightings
	r.own.sightings = validSightings(all)
	if slices.Equal(before, r.own.sightings) || !r.own.listPublished {
		return nil, nil
	}

	m, err := r.putOwnList()
	if err != nil {
		return nil, fmt.Errorf("publish the sticks of other hosts that are plugged in here: %w", err)
	}
	return []Message{m}, nil
}

// Moved says on which other host an unplugged stick has appeared.
type Moved struct {
	Node     identity.NodeID
	NodeName string
	Hardware Hardware // as that host sees it, if it publishes the stick
	// Port selects the stick in "serialspan publish" on that host.
	Port string
	// IsRenamed is true if Port is a name that a person has chosen or a program has used, and that must therefore stay.
	IsRenamed bool
	// IsGuess is true if the stick has no unique serial number, so only its model is known to be the same.
	IsGuess bool
}

// stickSearch looks for an unplugged stick, and for its replacement. Registry.mu is held.
type stickSearch struct {
	registry  *Registry
	unplugged Status
}

// onOtherHosts returns where the stick has appeared, or nil. It returns a guess only if mayGuess is set.
func (s stickSearch) onOtherHosts(mayGuess bool) (found *Moved) {
	r := s.registry
	for id := range r.owners {
		if id == s.unplugged.Owner || !r.isAlive(id) || (found != nil && found.Node.Compare(id) < 0) {
			continue
		}
		if moved := s.on(id); moved != nil && (mayGuess || !moved.IsGuess) {
			found = moved
			found.Node = id
			found.NodeName = r.nodeName(id)
		}
	}
	return found
}

// on returns what one host has of the stick, without the host's ID and name. It returns nil if it has nothing.
func (s stickSearch) on(host identity.NodeID) *Moved {
	stick, o := s.unplugged.Device, s.registry.owners[host]
	if !stick.HasUniqueSerial() {
		spare := o.entries[s.spareOn(host)]
		if spare == nil || spare.device.Hardware.Serial != stick.Hardware.Serial {
			return nil
		}
		return &Moved{Hardware: spare.device.Hardware, Port: spare.device.Name, IsGuess: true}
	}

	for name, h := range o.entries {
		if h.device.State != StateAway && name != stick.Name && h.device.IsSameStick(stick) {
			return &Moved{Hardware: h.device.Hardware, Port: name, IsRenamed: !h.device.IsSpare}
		}
	}

	if o.list != nil {
		for _, seen := range o.list.sightings {
			if seen.Owner == s.unplugged.Owner && seen.Name == stick.Name {
				return &Moved{Hardware: stick.Hardware, Port: seen.Port}
			}
		}
	}
	return nil
}

// spareOn returns the name of a host's spare device of the same model, or "" if it has none.
func (s stickSearch) spareOn(host identity.NodeID) (spare string) {
	h := s.unplugged.Device.Hardware
	for name, other := range s.registry.owners[host].entries {
		o := other.device.Hardware
		isSameModel := h.VID != "" && o.VID == h.VID && o.PID == h.PID && o.Interface == h.Interface
		isFree := other.device.IsSpare && other.device.State != StateAway && other.device.State != StateInUse
		if isSameModel && isFree && (spare == "" || name < spare) {
			spare = name
		}
	}
	return spare
}
