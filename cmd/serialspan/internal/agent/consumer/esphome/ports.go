package esphome

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/tcpports"
	"github.com/serialspan/serialspan/registry"
)

// An entry is "listed" while it is to be offered, and "former" afterwards. A former entry keeps its port in
// offeredFile, because programs may still connect to it.

// homeAssistantPort is the port on which Home Assistant itself listens for ESPHome devices.
const homeAssistantPort = 6054

// holder returns the device that the entry last referred to.
func (s offeredStick) holder() tcpports.Holder {
	first := s.Stick
	first.RuleLine = first.Line // see storedOf
	return cmp.Or(s.Last, tcpports.HolderOf(registry.Status{Device: first}))
}

// editSticks changes a copy of the stored entries, and stores it if it differs.
func (o *Set) editSticks(edit func(all map[string]offeredStick)) {
	o.state.Set(func(s offeredState) (offeredState, bool) {
		before := s.Devices
		s.Devices = map[string]offeredStick{}
		maps.Copy(s.Devices, before)
		edit(s.Devices)
		return s, !maps.EqualFunc(before, s.Devices, func(x, y offeredStick) bool { return reflect.DeepEqual(x, y) })
	})
}

// trackFormer marks the entries that are not listed. One that is listed again gets its port back only for the device that
// had it. If its name now leads to a different device, that device gets a new port.
func (o *Set) trackFormer(listed []string) {
	for entry, stick := range o.state.Get().Devices {
		isListed, key := slices.Contains(listed, entry), entry
		if stick.IsFormer != isListed {
			continue
		}

		stick.IsFormer = true
		if isListed {
			device, err := o.deviceOf(entry)
			if err != nil {
				continue
			}
			if stick.IsFormer = !stick.holder().Is(device); stick.IsFormer {
				key = fmt.Sprintf("%s#%d", entry, stick.Port) // never listed, but earlierName finds it
				o.moveIdentity(entry, key)
			}
		}
		o.editSticks(func(all map[string]offeredStick) {
			delete(all, entry)
			all[key] = stick
		})
	}
}

// flush writes the ports and identities regardless of the rate limit, and waits for the disk.
func (o *Set) flush() {
	o.identities.Flush()
	o.state.Flush()
}

// settleCollisions leaves each stored port to one entry. Release 0.11.0 gave a former entry's port to the next
// device, so a listed entry wins, and then the one that was added last.
func (o *Set) settleCollisions(listed []string) {
	identities := o.identities.Get().Entries
	precedence := func(entry string) int {
		if slices.Contains(listed, entry) {
			return identities[entry].Rank + 1<<30
		}
		return identities[entry].Rank
	}

	o.editSticks(func(all map[string]offeredStick) {
		isTaken := map[uint16]bool{}
		for _, entry := range slices.SortedFunc(maps.Keys(all), func(x, y string) int { return cmp.Compare(precedence(y), precedence(x)) }) {
			stick := all[entry]
			if isTaken[stick.Port] {
				stick.Port = 0
				all[entry] = stick
			}
			isTaken[stick.Port] = true
		}
	})
}

// HolderOf returns the device for which a port is reserved.
func (o *Set) HolderOf(port uint16) (holder tcpports.Holder, isReserved bool) {
	for _, stick := range o.state.Get().Devices {
		if port != 0 && stick.Port == port {
			return stick.holder(), true
		}
	}
	return holder, false
}

// otherEntriesOf returns the entries, except entry, that have a port for the device.
func (o *Set) otherEntriesOf(entry string, device registry.Status) (others []string) {
	all := o.state.Get().Devices
	for _, other := range slices.Sorted(maps.Keys(all)) {
		if other != entry && all[other].Port != 0 && all[other].holder().Is(device) {
			others = append(others, other)
		}
	}
	return others
}

// earlierName returns the entry that has the port of entry's device under an earlier name, or "" if there is none.
// That is a former entry, or a listed one that no longer finds a device.
func (o *Set) earlierName(entry string, listed []string) string {
	device, err := o.deviceOf(entry)
	if err != nil {
		return ""
	}
	for _, other := range o.otherEntriesOf(entry, device) {
		if _, err := o.deviceOf(other); err != nil || !slices.Contains(listed, other) {
			return other
		}
	}
	return ""
}

// withPort returns the offered description of an entry with its port, and stores that port. A new entry gets the
// port of its device's earlier name, or else the first free one from its position in the list. A running offer
// moves only if it cannot listen, and esphome.listen has a new port.
func (o *Set) withPort(entry string, now offeredStick, basePort uint16, listed []string) (offeredStick, offerProblem) {
	stored := o.state.Get().Devices
	port, earlier := stored[entry].Port, ""
	if port == 0 {
		earlier = o.earlierName(entry, listed)
		if slices.Contains(listed, earlier) {
			return now, o.sameStickProblem(earlier)
		}
		port = stored[earlier].Port
	}

	cannotListen := func(s homeassistant.Status) bool { return s.Offer.Device == entry && s.Err != nil }
	if now.basePort != basePort && slices.ContainsFunc(o.Statuses(), cannotListen) {
		now.basePort = basePort
		port = 0
	}

	if port < now.basePort || port == homeAssistantPort {
		place := now.basePort + uint16(slices.Index(listed, entry)) // independent of the order in which the devices are seen
		var ok bool
		if port, ok = o.freePort(entry, place); !ok {
			return now, offerProblem{cause: "all TCP ports from esphome.listen on belong to other devices", next: "set esphome.listen to a lower port"}
		}
	}

	o.editSticks(func(all map[string]offeredStick) {
		stick := all[entry]
		stick.Port = port
		all[entry] = stick
		delete(all, earlier)
	})
	now.Port = port
	return now, offerProblem{}
}

// freePort returns the lowest port from first on that no other entry has. For a command's offer it also skips the
// ports of other programs, whereas the ports of esphome.devices are predictable.
func (o *Set) freePort(entry string, first uint16) (uint16, bool) {
	isTaken := map[uint16]bool{homeAssistantPort: true}
	for other, stick := range o.state.Get().Devices {
		if other != entry {
			isTaken[stick.Port] = true
		}
	}

	host, _, _ := o.config.Settings().ESPHome.Port() // cannot fail: the configuration was validated when it was loaded
	isCommanded := o.originOf(entry) == client.OriginCommand
	return tcpports.FirstFree(first, func(port uint16) bool { return isTaken[port] || (isCommanded && tcpports.IsInUse(host, port)) })
}
