package inventory

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry"
)

// Moves derives the facts behind the advice for an unplugged stick. It changes nothing, and needs the same lock as its Inventory.
type Moves struct{ Inventory *Inventory }

// SpareAndPortable returns registry.Device.IsSpare and IsPortable by name. It does not consider restrictions.
func (m Moves) SpareAndPortable() (spare, portable map[string]bool) {
	v := m.Inventory
	spare, portable = map[string]bool{}, map[string]bool{}
	for _, s := range v.sticks.byKey {
		spare[s.Name] = !s.hasLiteralName && !s.Opened

		detected, isKnown := profile.Find(v.policy.Profiles, s.Candidate)
		portable[s.Name] = isKnown && !detected.Generic && s.Hardware.HasOwnSerial() && !v.sticks.hasTwin(s)
	}
	return spare, portable
}

// Sightings returns the sticks that are plugged in here without being published, and that other hosts report as unplugged.
func (m Moves) Sightings() (all []registry.Sighting) {
	v := m.Inventory
	var unpublished []*stick
	for _, s := range v.sticks.byKey {
		if s.isPluggedIn() && s.Skip == "" && (!s.isPublished || v.isUnasked(s)) {
			unpublished = append(unpublished, s)
		}
	}

	for _, o := range v.others {
		if !o.OwnerAlive || isPluggedInThere(o) || !registry.IsUnplugged(o.Device.Detail) {
			continue
		}
		if at := slices.IndexFunc(unpublished, func(s *stick) bool { return v.sticks.isSameStick(s, o.Device) }); at >= 0 {
			all = append(all, registry.Sighting{Owner: o.Owner, Name: o.Device.Name, Port: unpublished[at].ShortPath()})
		}
	}
	return all
}
