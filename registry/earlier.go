package registry

import (
	"maps"
	"slices"
)

// keepEarlier stores a message that this host has signed in an earlier process. The members still have these
// until the first Publish replaces them.
func (r *Registry) keepEarlier(m *message) {
	r.mu.Lock()
	hasPublished := r.own.listPublished
	r.mu.Unlock()
	if hasPublished || m.verify(r.cfg.Cluster) != nil {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	o := &r.own.earlier
	switch have := o.entries[m.device.Name]; {
	case m.kind == kindList && (o.list == nil || o.list.compare(m) < 0):
		o.list = m
	case m.kind != kindEntry:
	case have == nil && len(o.entries) < maxOwnerEntries, have != nil && have.compare(m) < 0:
		o.entries[m.device.Name] = &storedEntry{message: m}
	}
}

// EarlierDevices returns the devices that this host published before its start, sorted by name. It knows
// only those whose entries were merged before the first Publish.
func (r *Registry) EarlierDevices() (all []Device) {
	r.mu.Lock()
	defer r.mu.Unlock()
	o := &r.own.earlier
	for _, name := range slices.Sorted(maps.Keys(o.entries)) {
		if entry := o.entries[name]; o.isLive(entry.message) {
			all = append(all, entry.device.clone())
		}
	}
	return all
}

// Supersede makes this host's messages newer than those that earlier has kept of it; see EarlierDevices. A host
// that has lost its boot counter may use an epoch for the second time, and the members would then ignore its
// messages. Supersede signs all devices again in that case, and returns the messages to broadcast.
func (r *Registry) Supersede(earlier *Registry) ([]Message, error) {
	newest := earlier.newestEarlier()

	r.mu.Lock()
	defer r.mu.Unlock()
	if newest.Epoch != r.own.version.Epoch { // for a later epoch, the caller has to use SetEpoch
		return nil, nil
	}
	r.own.version.Sequence = max(r.own.version.Sequence, newest.Sequence)
	if !r.own.listPublished {
		return nil, nil
	}

	r.own.listPublished = false
	clear(r.own.bodies)
	return r.publish()
}

// newestEarlier returns the highest version among the messages that keepEarlier has stored.
func (r *Registry) newestEarlier() (newest Version) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if list := r.own.earlier.list; list != nil {
		newest = list.version
	}
	for _, entry := range r.own.earlier.entries {
		if entry.version.Compare(newest) > 0 {
			newest = entry.version
		}
	}
	return newest
}
