package registry

import (
	"reflect"
	"slices"
)

// ShowUnpublished makes this registry show devices in place of this node's published entries with the same
// names. Other members do not learn of them. Use it to keep the local view exact while publishing is delayed.
//
// It lasts until the next call, or until the entry is published again. Devices without an entry are ignored.
func (r *Registry) ShowUnpublished(devices []Device) {
	r.mu.Lock()
	defer r.mu.Unlock()
	own := r.owners[r.self]
	if own == nil {
		return
	}
	for name, h := range own.entries {
		before := h.shown().device
		h.unpublished = nil
		if i := slices.IndexFunc(devices, func(d Device) bool { return d.Name == name }); i >= 0 {
			h.unpublished = &message{owner: h.owner, version: h.version, device: devices[i].sanitize()}
		}
		if !reflect.DeepEqual(before, h.shown().device) {
			r.signal()
		}
	}
}

// shown returns the entry as this registry's callers see it.
func (h *storedEntry) shown() *message {
	if h.unpublished != nil {
		return h.unpublished
	}
	return h.message
}
