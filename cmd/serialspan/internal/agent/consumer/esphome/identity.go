package esphome

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// identitiesFile stores the identities of the entries in offeredFile.
const identitiesFile = "esphome-identities.json"

// identitiesState is the content of identitiesFile.
type identitiesState struct {
	Version int                     `json:"version"` // always 1
	Entries map[string]keptIdentity `json:"entries"` // by entry of esphome.devices
}

// offerIdentity is what Home Assistant stores about a stick. Home Assistant finds the ESPHome device by
// its MAC, and ZHA finds the port by a name that is built from the USB fields. So neither may change.
type offerIdentity struct {
	MAC [6]byte      `json:"mac"`
	USB registry.USB `json:"usb,omitzero"` // zero for a stick that was first offered by release 0.1.0
	// Name and Hardware describe the stick at the time when the identity was assigned.
	Name     string            `json:"name,omitempty"`
	Hardware registry.Hardware `json:"hardware,omitzero"`
}

// keptIdentity is the identity of an entry, as it is stored in identitiesFile.
type keptIdentity struct {
	offerIdentity
	Rank int `json:"rank"` // if two entries have the same MAC, the entry with the lower rank keeps it
}

// isOf reports whether the identity was created for the stick.
func (id offerIdentity) isOf(stick registry.Device) bool {
	return stick.IsSameStick(registry.Device{Hardware: id.Hardware}) || (id.Name == stick.Name && id.Hardware == stick.Hardware)
}

// storeIdentity sets the identity of an entry, and gives the entry the highest rank.
func (o *Set) storeIdentity(entry string, id offerIdentity) {
	o.identities.Set(func(s identitiesState) (identitiesState, bool) {
		next, rank := identitiesState{Version: 1, Entries: map[string]keptIdentity{}}, 0
		for other, kept := range s.Entries {
			next.Entries[other] = kept
			rank = max(rank, kept.Rank+1)
		}
		next.Entries[entry] = keptIdentity{id, rank}
		return next, true
	})
}

// moveIdentity stores the identity of an entry under a different key.
func (o *Set) moveIdentity(from, to string) {
	o.identities.Set(func(s identitiesState) (identitiesState, bool) {
		s.Entries = maps.Clone(s.Entries)
		s.Entries[to] = s.Entries[from]
		delete(s.Entries, from)
		return s, true
	})
}

// reservedMACs returns the MACs that former entries keep for other devices than this one.
func (o *Set) reservedMACs(device registry.Status) map[[6]byte]bool {
	own, isReserved := o.identities.Get().Entries, map[[6]byte]bool{}
	for entry, stick := range o.state.Get().Devices {
		if stick.IsFormer && stick.Port != 0 {
			isReserved[own[entry].MAC] = true
		}
	}
	for _, entry := range o.otherEntriesOf("", device) {
		delete(isReserved, own[entry].MAC)
	}
	return isReserved
}

// migrateIdentities gives each entry in offeredFile that has no identity the identity that release
// 0.1.0 used. If two entries had the same MAC, that release offered the first one in the list, so
// entries are ranked in that order.
func (o *Set) migrateIdentities(listed []string) {
	stored := o.state.Get().Devices
	for _, entry := range slices.Concat(listed, slices.Sorted(maps.Keys(stored))) {
		_, has := o.identities.Get().Entries[entry]
		if old, ok := stored[entry]; ok && !has {
			mac := homeassistant.IdentityOf(o.config.Cluster.Label(), old.Stick).MAC
			o.storeIdentity(entry, offerIdentity{MAC: mac, Name: old.Stick.Name, Hardware: old.Stick.Hardware})
		}
	}
}

// assignIdentity gives a new entry its identity. If Home Assistant may already know the stick, from
// another entry or another agent, that identity is reused. earlier is the result of earlierName.
func (o *Set) assignIdentity(entry string, device registry.Status, earlier string) {
	stick := device.Device
	own, isReserved := o.identities.Get().Entries, o.reservedMACs(device)
	var known []offerIdentity
	for _, other := range slices.Concat([]string{entry}, slices.Sorted(maps.Keys(own))) {
		if kept, ok := own[other]; ok && !isReserved[kept.MAC] {
			known = append(known, kept.offerIdentity)
		}
	}
	for _, other := range o.others {
		known = append(known, other.identity)
	}

	if at := slices.IndexFunc(known, func(id offerIdentity) bool { return id.isOf(stick) }); at >= 0 {
		o.storeIdentity(entry, known[at])
		return
	}

	if kept, ok := own[earlier]; ok { // Home Assistant expects this MAC at the port that the entry inherits
		o.storeIdentity(entry, offerIdentity{MAC: kept.MAC, USB: kept.USB, Name: stick.Name, Hardware: stick.Hardware})
		return
	}

	id := o.identityByName(stick, stick.Name)
	if stick.HasUniqueSerial() {
		id.MAC = homeassistant.IdentityOf(o.config.Cluster.Label(), stick).MAC
	}
	for seed := stick.Name; isReserved[id.MAC]; {
		seed += "@" + device.Owner.String()
		id = o.identityByName(stick, seed)
	}
	if other, is := o.others[id.MAC]; is {
		id.USB = other.identity.USB // an identity that 0.1.0 has stored has only the MAC
	}
	o.storeIdentity(entry, id)
}

func (o *Set) identityByName(stick registry.Device, name string) offerIdentity {
	mac := homeassistant.IdentityOf(o.config.Cluster.Label(), registry.Device{Name: name}).MAC
	return offerIdentity{MAC: mac, USB: stick.USB, Name: stick.Name, Hardware: stick.Hardware}
}

// identitiesOf returns the identities of entries, all with different MACs. If two entries have the same
// MAC but are different sticks, the later entry gets a new identity. If they are the same stick, the
// later entry is returned in refused, with the reason.
func (o *Set) identitiesOf(entries []string) (all map[string]offerIdentity, refused map[string]offerProblem) {
	kept := o.identities.Get().Entries
	entries = slices.Clone(entries)
	slices.SortStableFunc(entries, func(x, y string) int { return cmp.Compare(kept[x].Rank, kept[y].Rank) })

	all = map[string]offerIdentity{}
	refused = map[string]offerProblem{}
	taken := map[[6]byte]string{}
	for _, entry := range entries {
		id := kept[entry].offerIdentity
		if first := taken[id.MAC]; first != "" {
			twin, is := o.twinOf(first, entry)
			if !is {
				refused[entry] = o.sameStickProblem(first)
				continue
			}

			id = o.identityByName(twin.Device, twin.Device.Name)
			if taken[id.MAC] != "" {
				id = o.identityByName(twin.Device, twin.Device.Name+"@"+twin.Owner.String())
			}
			o.storeIdentity(entry, id)
		}

		all[entry] = id
		taken[id.MAC] = entry
	}
	return all, refused
}

// sameStickProblem says that an entry is not offered, because the entry first already stands for its stick.
func (o *Set) sameStickProblem(first string) offerProblem {
	p := offerProblem{cause: fmt.Sprintf("%q is the same stick", first), next: "remove one of them from esphome.devices"}
	if o.originOf(first) == client.OriginCommand {
		p.next = "end that offer: serialspan detach " + naming.ShellWord(idPrefix+first)
	}
	return p
}

// twinOf returns the device of the entry second, and reports whether it is certainly a different stick
// than the device of the entry first.
func (o *Set) twinOf(first, second string) (registry.Status, bool) {
	one, err := o.deviceOf(first)
	two, secondErr := o.deviceOf(second)
	if err != nil || secondErr != nil {
		return two, false
	}
	if one.Owner == two.Owner && one.Device.Name == two.Device.Name {
		return two, false
	}
	bothPresent := one.Device.State != registry.StateAway && two.Device.State != registry.StateAway
	return two, !one.Device.IsSameStick(two.Device) || bothPresent
}

// deviceOf returns the device of an entry, even if the device is away.
func (o *Set) deviceOf(entry string) (registry.Status, error) {
	return resolver.EvenIfAway(o.config.Resolve(entry))
}
