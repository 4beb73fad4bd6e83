package device

import (
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// setListens notes whether the application of l only waits for a last reply, and lets the consumers
// in the queue ask again.
func (d *Device) setListens(l *lease, on bool) {
	l.listens.Store(on)
	d.mu.Lock()
	defer d.mu.Unlock()
	if on && len(d.queue) > 0 {
		d.setLeasesLocked(d.leases)
	}
}

// endListeners ends the sessions that only wait for a last reply, if they are in the way of an OPEN.
// It returns the other leases. The gate is held.
func (d *Device) endListeners(leases []*lease, open session.Open, busy profile.Busy) []*lease {
	if open.ReadOnly || busy == profile.BusyShare {
		return leases
	}
	for _, l := range leases {
		if l.listens.Load() {
			leases = d.dismiss(leases, l)
		}
	}
	return leases
}
