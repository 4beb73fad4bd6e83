package registry

// isMoved reports whether d, a device of another node, is the stick that this machine has opened.
// It is not if either node knows a twin of that stick.
func (r *Registry) isMoved(d Device, opened Opened) bool {
	if !d.IsSameStick(Device{Hardware: opened.Hardware}) {
		return false
	}
	if o := r.owners[opened.Owner]; o != nil {
		for _, h := range o.entries {
			if h.device.HasTwin && h.device.Hardware.IsSameStick(opened.Hardware) {
				return false
			}
		}
	}
	return true
}

// kindSerial is the kind of a device that no profile knows.
const kindSerial = "serial"

// formerlySerial returns the stick that this machine has opened by a query with "kind=serial", if a
// profile gives that stick another kind now. An update of its node may bring such a profile.
func (r *Registry) formerlySerial(query string, opened *Opened) (Status, bool) {
	if opened == nil || !isLabels(query) || r.owners[opened.Owner] == nil {
		return Status{}, false
	}
	h := r.owners[opened.Owner].entries[opened.Name]
	if h == nil || h.device.Hardware != opened.Hardware && !h.device.Hardware.IsSameStick(opened.Hardware) {
		return Status{}, false
	}
	wanted, before := labelsOf(query), h.device
	before.Kind = kindSerial
	if h.device.Profile == "" || h.device.hasLabels(wanted) || !before.hasLabels(wanted) {
		return Status{}, false
	}
	return r.status(h), true
}
