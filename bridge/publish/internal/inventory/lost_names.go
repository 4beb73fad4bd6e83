package inventory

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/publish/internal/device"
	"github.com/serialspan/serialspan/registry"
)

// lostNames is the state of a host that may have had names under its identity, but has not saved them.
// Consumers accept any stick under a known name from that identity, so the host must not guess which of
// several sticks had which name. The zero value means that no names are lost.
type lostNames struct {
	// Earlier lists the host's earlier devices whose names no stick has got back yet.
	Earlier []earlierDevice `json:"earlier,omitempty"`
	// IsUnknown says that no member knew of any earlier device. It ends when every stick has a name.
	IsUnknown bool `json:"unknown,omitempty"`
	// IsProvisional says that the host has named its sticks without asking a member; see provisional_names.go.
	IsProvisional bool `json:"provisional,omitempty"`

	needsCorrection bool // CorrectNames has set Earlier, and the provisional names have not been checked against it yet
}

type earlierDevice struct {
	Name     string            `json:"name"`
	Hardware registry.Hardware `json:"hardware"`
	HasTwin  bool              `json:"has_twin,omitempty"`
}

func earlierDevices(devices []registry.Device) (all []earlierDevice) {
	for _, d := range devices {
		all = append(all, earlierDevice{d.Name, d.Hardware, d.HasTwin})
	}
	return all
}

// MarkNamesLost records that the host has lost its saved names. earlier holds the devices that the members remember of it.
func (v *Inventory) MarkNamesLost(earlier []registry.Device) {
	v.records.lost = lostNames{Earlier: earlierDevices(earlier), IsUnknown: len(earlier) == 0}
	v.records.keepsID = true
}

// isSurely reports whether s is the earlier device e. USB bus numbers were lost with the state, so a port
// identifies a stick only if no other stick of its model has the same port on a different bus.
func (v *Inventory) isSurely(s *stick, e earlierDevice) bool {
	if !v.sticks.byPort(s.Candidate) && !e.HasTwin {
		return e.Hardware == v.sticks.hardwareOf(s) || e.Hardware.IsSameStick(s.Hardware)
	}

	differsOnlyInBus := func(h registry.Hardware) bool {
		_, port, _ := strings.Cut(h.Port, "-")
		bus, _, _ := strings.Cut(s.Hardware.Port, "-")
		isOnOtherBus := h.Port != s.Hardware.Port
		h.Port = bus + "-" + port
		return isOnOtherBus && h == s.Hardware
	}
	isAmbiguous := slices.ContainsFunc(v.records.lost.Earlier, func(o earlierDevice) bool { return differsOnlyInBus(o.Hardware) })
	return e.Hardware == s.Hardware && !isAmbiguous
}

// recoverNames gives the chosen sticks without a name their earlier names. It then removes the sticks
// from chosen that cannot be named safely. It reports whether one of them only waits for further sticks.
func (v *Inventory) recoverNames(chosen map[string]device.Spec) (waits bool) {
	lost := &v.records.lost
	if !lost.IsUnknown && len(lost.Earlier) == 0 && !lost.needsCorrection {
		return false
	}

	bases, fixed := v.basesOf(chosen)
	keys := slices.Sorted(maps.Keys(bases))
	if lost.needsCorrection {
		v.dropWrongNames(keys)
		lost.IsProvisional, lost.needsCorrection = false, false
	}

	for name, s := range fixed { // first, or a stick that is no longer withheld could take the name
		if s.Name == "" && v.sticks.holder(name) == "" {
			s.setName(name, name)
		}
	}

	for _, k := range keys {
		s := v.sticks.byKey[k]
		at := slices.IndexFunc(lost.Earlier, func(e earlierDevice) bool { return v.isSurely(s, e) })
		if at >= 0 && s.Name == "" && v.sticks.holder(lost.Earlier[at].Name) == "" {
			s.setName(lost.Earlier[at].Name, bases[k])
			s.Opened = !s.isAutomatic // no other host may rename it
		}
	}
	lost.Earlier = slices.DeleteFunc(slices.Clone(lost.Earlier), func(e earlierDevice) bool { return v.sticks.holder(e.Name) != "" })

	isWithholding := false
	for _, k := range keys {
		s := v.sticks.byKey[k]
		if s.Name != "" {
			continue
		}

		unclaimed := len(lost.earlierOf(bases[k]))
		mayBeKnownName := unclaimed > 0 || lost.IsUnknown
		s.isNameLost = unclaimed > 1 || (mayBeKnownName && v.sticks.hasRival(k, bases))
		mayGetRival := mayBeKnownName && !s.isNameLost && !v.sticks.isSettled()
		if s.isNameLost || mayGetRival {
			delete(chosen, k)
		}
		isWithholding = isWithholding || (s.isNameLost && s.isPluggedIn())
		waits = waits || mayGetRival
	}

	lost.IsUnknown = lost.IsUnknown && (isWithholding || !v.sticks.isSettled())
	return waits || (lost.IsUnknown && !v.sticks.isSettled())
}

// basesOf splits the names that the chosen sticks would get. A name is fixed if a command or a rule gives it
// to one particular stick. bases holds the others, by the stick's key.
func (v *Inventory) basesOf(chosen map[string]device.Spec) (bases map[string]string, fixed map[string]*stick) {
	all := map[string]string{}
	for k, w := range chosen {
		if base, err := v.policy.BaseOf(w); err == nil {
			all[k] = base
		}
	}

	bases, fixed = map[string]string{}, map[string]*stick{}
	for k, base := range all {
		s, rule := v.sticks.byKey[k], chosen[k].Rule
		isForOneStick := rule.Match.Port != "" || v.sticks.factsOf(s).IsOnlyMatchOf(rule.Match)
		isByRule := isForOneStick && namesOnePurpose(rule) && !v.sticks.hasRival(k, all)
		if isByRule || v.policy.ChosenSettings(s.Candidate).Name != "" {
			fixed[base] = s
		} else {
			bases[k] = base
		}
	}
	return bases, fixed
}

// hasRival reports whether a different plugged-in adapter has the same base as the stick with key k. The ttys
// of one adapter are always named in the same order.
func (t *stickTable) hasRival(k string, bases map[string]string) bool {
	s := t.byKey[k]
	for otherKey, base := range bases {
		other := t.byKey[otherKey]
		isSameAdapter := other == s || (s.Hardware.Port != "" && isInSamePlace(other, s))
		if base == bases[k] && other.isPluggedIn() && !isSameAdapter {
			return true
		}
	}
	return false
}

// earlierOf returns the earlier devices whose name is base, or base with a suffix such as "-2".
func (l lostNames) earlierOf(base string) []earlierDevice {
	return slices.DeleteFunc(slices.Clone(l.Earlier), func(e earlierDevice) bool {
		suffix, hasBase := strings.CutPrefix(e.Name, base+"-")
		_, err := strconv.ParseUint(suffix, 10, 16)
		return e.Name != base && (!hasBase || err != nil)
	})
}
