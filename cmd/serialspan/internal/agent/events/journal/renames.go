package journal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry"
)

// nameHolders maps each device name on each host to the hardware that last had that name. It keeps up
// to maxDevices withdrawn names, because gossip may withdraw the old name of a device before it
// delivers the new one.
type nameHolders map[place]registry.Hardware

// rename records that a host now publishes a stick under a different name.
type rename struct {
	from, to place
	former   Subject // the device under its old name
}

// detectRenames returns the renames since the previous call, ordered by their old names. A stick counts
// as renamed if it no longer has its old name, and its host lists it under a different one.
func (h nameHolders) detectRenames(devices []registry.Status) (all []rename) {
	listed := make(map[place]*registry.Device, len(devices))
	for i, d := range devices {
		listed[place{d.Owner, d.Device.Name}] = &devices[i].Device
	}

	for p, hardware := range h {
		if d := listed[p]; d != nil && d.HasHardware(hardware) {
			continue
		}
		i := slices.IndexFunc(devices, func(d registry.Status) bool { return d.Owner == p.owner && d.Device.HasHardware(hardware) })
		if i >= 0 {
			isShared := slices.ContainsFunc(devices, func(d registry.Status) bool { return d.Owner != p.owner && d.Device.Name == p.name })
			all = append(all, rename{p, place{p.owner, devices[i].Device.Name}, Subject{p.name, nodeOf(devices[i]), isShared}})
		}
		if i >= 0 || len(h) > len(devices)+maxDevices {
			delete(h, p)
		}
	}

	for p, d := range listed {
		h[p] = d.Hardware
	}

	slices.SortFunc(all, func(a, b rename) int {
		return cmp.Or(strings.Compare(a.from.name, b.from.name), a.from.owner.Compare(b.from.owner))
	})
	return all
}

// SetFormerNames records which hardware had each name on this host in the previous run. This lets
// Update detect a rename or a replacement that was made while the agent was stopped. Call it before the
// first Update.
func (j *Journal) SetFormerNames(names map[string]registry.Hardware) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for name, hardware := range names {
		j.holders[place{j.host.ID, name}] = hardware
		j.adapters[place{j.host.ID, name}] = hardware
	}
}

// applyRenames moves all records of each renamed device to its new name, and returns an event for each
// rename. Each record moves only once, since two devices may have swapped their names. mu is held.
func (j *Journal) applyRenames(now View) (events []client.Event) {
	renames := j.holders.detectRenames(now.Devices)
	if len(renames) == 0 {
		return nil
	}
	j.renameEntries(renames)
	j.renameDays(renames)
	j.renameHours(renames)
	j.previous.rename(renames)
	for _, r := range renames {
		text := fmt.Sprintf("%s on %s was renamed to %s", r.from.name, r.former.Node, r.to.name)
		isSwap := slices.ContainsFunc(renames, func(other rename) bool { return other.to == r.from })
		if !isSwap { // the purpose of a swap is that programs reach the other stick
			text += "; programs and attachments need the new name"
		}
		events = append(events, client.Event{Kind: client.EventRenamed, Node: r.former.Node, Device: r.to.name, Former: r.from.name, Text: text})
	}
	return events
}

// newName returns the name that a host's device has after the renames.
func newName(renames []rename, device, node string) string {
	for _, r := range renames {
		if r.former.is(device, node) {
			return r.to.name
		}
	}
	return device
}

// renameEntries updates the device and group of the entries. It leaves their texts unchanged, so they
// show what the device was called at the time.
func (j *Journal) renameEntries(renames []rename) {
	for _, e := range j.entries {
		isNameReused := slices.ContainsFunc(renames, func(r rename) bool { return r.to.name == e.Device && r.former.Node == e.Node })
		if e.Kind == client.EventReplaced && isNameReused {
			continue // it records since when this name has led to the other stick
		}

		name := newName(renames, e.Device, e.Node)
		if e.Group == deviceGroup(e.Device) {
			e.Group = deviceGroup(name)
		}
		e.Device = name
		e.fingerprint = fingerprintOf(e)
	}
}

func (j *Journal) renameDays(renames []rename) {
	for _, d := range j.days.all {
		d.Device = newName(renames, d.Device, d.Node)
	}
	present := map[[2]string]*day{}
	for _, d := range j.days.current {
		present[[2]string{d.Device, d.Node}] = d
	}
	j.days.current = present
}

func (j *Journal) renameHours(renames []rename) {
	moved := map[string]*hour{}
	for _, r := range renames {
		if h := j.hours[r.from.name]; h != nil && r.from.owner == j.host.ID {
			h.last = client.Traffic{} // the device's counters restart at 0 under its new name
			moved[r.to.name] = h
			delete(j.hours, r.from.name)
		}
	}
	maps.Copy(j.hours, moved)
}

// rename moves the previous states of devices to their new names, so that they are not reported as
// withdrawn or new. If the new name already has a state, that state is kept. So a stick that replaces
// an unplugged one is reported as the return of that device.
func (s *snapshot) rename(renames []rename) {
	moved := map[place]registry.Status{}
	for _, r := range renames {
		if before, known := s.devices[r.from]; known {
			before.Device.Silent = "" // the owner forgets the silence at a rename, even if the device is still silent
			moved[r.to] = before
			delete(s.devices, r.from)
		}
	}
	for p, before := range moved {
		if _, known := s.devices[p]; !known {
			s.devices[p] = before
		}
	}
}

// hasTwoNames reports whether the owner of d also lists its stick under a different name. This happens
// when gossip has delivered the new name of a device, but has not withdrawn the old name yet.
func hasTwoNames(d registry.Status, devices []registry.Status) bool {
	return slices.ContainsFunc(devices, func(o registry.Status) bool {
		return o.Owner == d.Owner && o.Device.Name != d.Device.Name && o.Device.HasHardware(d.Device.Hardware)
	})
}
