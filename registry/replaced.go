package registry

import (
	"maps"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Replacements hides the devices of members that were reinstalled with a new identity. It is safe for concurrent use.
//
// While a previous member is offline, the registry does not list its declared devices, or the devices whose names or
// sticks the current member publishes. It still stores and passes on their messages, so they return with the member.
type Replacements struct{ registry *Registry }

// ReplacementsOf returns the Replacements of a registry.
func ReplacementsOf(r *Registry) Replacements { return Replacements{r} }

// Set replaces the list. current maps each previous NodeID to the current one, and is copied.
func (all Replacements) Set(current map[identity.NodeID]identity.NodeID) {
	r := all.registry
	r.mu.Lock()
	defer r.mu.Unlock()
	if maps.Equal(r.replacedBy, current) {
		return
	}
	r.replacedBy = maps.Clone(current)
	r.signal()
}

// hides reports whether an entry is hidden. The caller holds the registry's lock.
func (all Replacements) hides(h *storedEntry) bool {
	r := all.registry
	current, isReplaced := r.replacedBy[h.owner]
	if !isReplaced || r.isAlive(h.owner) {
		return false
	}
	if h.device.IsDeclared || r.names[h.device.Name][current] != nil {
		return true
	}

	if successor := r.owners[current]; successor != nil {
		for _, e := range successor.entries {
			if e.device.HasHardware(h.device.Hardware) {
				return true
			}
		}
	}
	return false
}
