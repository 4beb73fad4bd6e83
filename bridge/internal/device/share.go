package device

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// split separates the leases that may write from those that only read.
func split(leases []*lease) (writers, readers []*lease) {
	for _, l := range leases {
		if l.readOnly {
			readers = append(readers, l)
		} else {
			writers = append(writers, l)
		}
	}
	return writers, readers
}

// deliver gives bytes of the device to these leases. The only writer of a device that is
// not shared gets all: hand waits until it has room, and so the device has to wait too.
// Any other consumer gets what fits into its window; the rest is a counted gap.
func (d *Device) deliver(p []byte, leases []*lease) {
	d.mu.Lock()
	shared, isModbus := d.want.Rule.Busy == profile.BusyShare, d.want.isModbus()
	d.mu.Unlock()
	if isModbus {
		defer d.bus.receive(p) // after the monitors have the bytes
	}
	for _, l := range leases {
		if l.since > 0 || l.master != nil {
			continue // replay or the bus sends it
		} else if l.isMonitor() {
			l.record(capture.Event{Kind: capture.FromDevice, Data: p})
		} else if l.readOnly || shared {
			d.offer(l, p)
		} else {
			if l.assist != nil {
				p = l.assist.fromStick(p)
			}
			_, _ = l.link.Send(p) // fails only if the session has just ended
		}
	}
}

// offer gives l what fits into its window. If l missed bytes before, a gap is announced
// first. Only the reader of the port calls it.
func (d *Device) offer(l *lease, p []byte) {
	if l.missed > 0 {
		// Wait for a quarter of the window, so that there are a few large gaps and not
		// many small ones.
		if l.link.Room() < d.config.Window/4 ||
			!l.link.OfferControl(session.Control{Kind: session.KindGap, Lost: l.missed}) {
			l.missed += uint64(len(p))
			return
		}
		d.countLost(l, l.missed)
		d.log.Warn("consumer does not read, bytes of the device were dropped for it", "session", l.link.ID, "node", l.peer, "lost", l.missed)
		l.missed = 0
	}
	l.missed += uint64(len(p) - l.link.Offer(p))
}

// tellReopened tells the consumers whose sessions outlived a lost port what may be
// missing: an unknown number of bytes from the device, and up to a counted number of
// bytes to it. Only the reader of the port calls it, before it reads.
func (d *Device) tellReopened() {
	doubt := d.slot.TakeUncertain()
	d.mu.Lock()
	opens, leases, shared := d.opens, d.leases, d.want.Rule.Busy == profile.BusyShare
	d.mu.Unlock()
	if opens > 1 {
		d.history.add(capture.Event{Kind: capture.Gap, Direction: capture.FromDevice, Unknown: true})
		d.history.add(capture.Event{Kind: capture.Port, Open: true})
	}
	for _, l := range leases {
		if l.toldOpens == opens {
			continue
		}
		l.toldOpens = opens
		controls := []session.Control{{Kind: session.KindGap, Unknown: true}}
		if doubt > 0 && !l.readOnly {
			controls = append(controls, session.Control{Kind: session.KindLoss, Lost: doubt})
		}
		d.countLost(l, doubt)
		controls = append(controls, session.Control{Kind: session.KindPort, Bits: session.PortOpen})
		for _, c := range controls {
			if l.readOnly || shared {
				l.link.OfferControl(c)
			} else {
				_ = l.link.Control(c) // fails only if the session has just ended
			}
		}
		d.log.Warn("device is back, its session goes on", "session", l.link.ID, "node", l.peer, "lost", doubt, "unknown", true)
	}
}

// addLease adds l to the leases. If the device has ended, it returns the reason instead. The
// gate is held.
func (d *Device) addLease(l *lease) *session.CloseError {
	d.mu.Lock()
	defer d.mu.Unlock()
	if closed := d.closeReason; closed.Code != 0 {
		return &closed
	}
	l.toldOpens = d.opens
	d.setLeasesLocked(append(slices.Clone(d.leases), l))
	if l.since > 0 {
		d.workers.Go(func() { d.replay(l) })
	}
	return nil
}

// removeLease removes l from the leases, or the oldest if l is nil. It returns the removed
// lease, or nil if there was none.
func (d *Device) removeLease(l *lease) *lease {
	d.mu.Lock()
	defer d.mu.Unlock()
	at := slices.IndexFunc(d.leases, func(o *lease) bool { return l == nil || o == l })
	if at < 0 {
		return nil
	}
	l = d.leases[at]
	d.endedTotals.addLosses(l)
	d.setLeasesLocked(slices.Delete(slices.Clone(d.leases), at, at+1))
	return l
}

// setLeasesLocked replaces the leases and wakes all goroutines that wait for a change of
// them. mu is held.
func (d *Device) setLeasesLocked(leases []*lease) {
	d.leases = leases
	d.users.Store(&leases)
	close(d.changed)
	d.changed = make(chan struct{})
}
