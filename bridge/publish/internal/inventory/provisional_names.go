package inventory

import (
	"slices"

	"github.com/serialspan/serialspan/registry"
)

// UseProvisionalNames is like MarkNamesLost, for a host that cannot ask any member yet.
func (v *Inventory) UseProvisionalNames() {
	v.MarkNamesLost(nil)
	v.records.lost.IsProvisional = true
}

// CorrectNames records the earlier devices of a host with provisional names. The next Inventory.Wanted applies them.
func (v *Inventory) CorrectNames(earlier []registry.Device) {
	lost := &v.records.lost
	lost.Earlier = earlierDevices(earlier)
	lost.IsUnknown = lost.IsUnknown && len(earlier) == 0
	lost.needsCorrection = true
}

// dropWrongNames clears each provisional name that contradicts an earlier device: either the stick had a different
// name, or the name may have been a different stick's. keys selects the sticks.
func (v *Inventory) dropWrongNames(keys []string) {
	for _, k := range keys {
		s := v.sticks.byKey[k]
		isWrong := slices.ContainsFunc(v.records.lost.Earlier, func(e earlierDevice) bool { return v.isSurely(s, e) != (s.Name == e.Name) })
		if s.Name == "" || !isWrong {
			continue
		}

		v.config.Logger.Info("provisional device name dropped, since the members remember this host's earlier names", "device", s.Name, "path", s.Path)
		v.records.forget(s.Name) // the name's next holder does not replace this stick, so it inherits nothing
		s.setName("", "")
	}
}
