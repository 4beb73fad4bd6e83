package registry

import (
	"maps"
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Status is a device as this registry sees it now.
type Status struct {
	Device     Device // State is StateAway if the owner is not alive
	Owner      identity.NodeID
	OwnerName  string // empty if the owner is not a member
	OwnerAlive bool   // according to gossip, which may be out of date
	UserName   string // the name of Device.User; empty if that is not a member
	Version    Version
	// Conflict is true if a different stick has the same name. This device can then be opened as
	// name@node.
	Conflict bool
	// Standby is the owner's standby record for the device's gateway. It is nil if the device's rule
	// has no standby.
	Standby *Standby

	unplugged bool // the owner has published the state "away"
}

// Devices returns all devices, ordered by name and then by owner. A gateway with standby is listed
// once, on the host that connects to it.
func (r *Registry) Devices() []Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make([]Status, 0, r.entries)
	for _, name := range slices.Sorted(maps.Keys(r.names)) { // names are much cheaper to sort than devices
		named := r.named(name)
		if len(named) > 1 {
			named = withoutTakenOver(named)
			slices.SortFunc(named, func(a, b Status) int { return a.Owner.Compare(b.Owner) })
		}
		all = append(all, named...)
	}
	return all
}

// named returns the devices with this name, in any order.
func (r *Registry) named(name string) []Status {
	all := make([]Status, 0, len(r.names[name]))
	for _, h := range r.names[name] {
		if !ReplacementsOf(r).hides(h) {
			all = append(all, r.status(h))
		}
	}
	if len(all) > 1 && !areOneStick(withoutTakenOver(slices.Clone(all))) {
		for i := range all {
			all[i].Conflict = true
		}
	}
	return all
}

// Named returns the devices that have a name, in any order. Unlike Resolve, it is cheap if there are none.
func (r *Registry) Named(name string) []Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.named(name)
}

func (r *Registry) status(h *storedEntry) Status {
	s := Status{
		Device: h.shown().device.clone(), Owner: h.owner, OwnerName: r.nodeName(h.owner), OwnerAlive: r.isAlive(h.owner),
		Version: h.version, unplugged: h.device.State == StateAway,
	}
	if standby := r.standbyOf(h.owner, h.device.Name); standby != nil && standby.Address == h.device.Hardware.Path {
		s.Standby = new(standby.clone())
	}
	if s.Device.State == StateInUse && h.owner != r.self && r.members[s.Device.User].IsStoppedHub {
		s.Device.State, s.Device.User = StateAvailable, identity.NodeID{}
	}
	if !s.Device.User.IsZero() {
		s.UserName = r.nodeName(s.Device.User)
	}
	if !s.OwnerAlive {
		s.Device.State = StateAway
	}
	return s
}

// areOneStick reports whether all the devices are one stick that was moved between hosts. At most one
// of them may be plugged in. It visits each device only once, because a malicious member can publish
// thousands with one name.
func areOneStick(all []Status) bool {
	pluggedIn := 0
	for _, s := range all {
		if len(all) > 1 && !s.Device.IsSameStick(all[0].Device) {
			return false
		}
		if s.Device.State != StateAway {
			pluggedIn++
		}
	}
	return pluggedIn <= 1
}

func (r *Registry) nodeName(id identity.NodeID) string {
	if id == r.self {
		return r.cfg.NodeName
	}
	return r.members[id].Name
}

func (r *Registry) isAlive(id identity.NodeID) bool { return id == r.self || r.members[id].Alive }

// IsHeard reports whether a host is alive, and its list of devices and all devices on that list have
// arrived.
func (r *Registry) IsHeard(node identity.NodeID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	o := r.owners[node]
	if !r.isAlive(node) || o == nil || o.list == nil {
		return false
	}
	for name := range o.list.listed {
		if o.entries[name] == nil {
			return false
		}
	}
	return true
}
