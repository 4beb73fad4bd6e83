package registry

// LastUsable returns the devices that have become away or faulty since this registry received them,
// each in its last usable state, in any order. A caller that polls Devices can miss that state.
func (r *Registry) LastUsable() []Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []Status
	for _, owners := range r.names {
		for _, h := range owners {
			if h.lastUsable != nil {
				all = append(all, r.status(&storedEntry{message: h.lastUsable}))
			}
		}
	}
	return all
}

// lastUsableAfter returns the value of storedEntry.lastUsable for the entry next, which replaces
// previous.
func lastUsableAfter(previous *storedEntry, next *message) *message {
	switch {
	case isUsable(next.device.State):
		return nil
	case isUsable(previous.device.State):
		return previous.shown()
	}
	return previous.lastUsable
}

func isUsable(s State) bool { return s != StateAway && s != StateFault }
