package device

import (
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
)

func (l *lease) isMonitor() bool { return l.readOnly && l.kind == capture.SessionKind }

// sendToMonitors sends an event to all monitors, except those that replay serves. It never blocks.
func (d *Device) sendToMonitors(e capture.Event) {
	d.mu.Lock()
	leases := d.leases
	d.mu.Unlock()
	for _, l := range leases {
		if l.isMonitor() && l.since == 0 {
			l.record(e)
		}
	}
}

// recordWritten counts and records bytes that the driver has taken.
func (d *Device) recordWritten(p []byte) {
	if len(p) > 0 {
		d.toPort.Add(uint64(len(p)))
		d.silence.noteWrite(p)
		d.record(capture.Event{Kind: capture.ToDevice, Data: p})
	}
}

// record sends an event to the monitor l.
func (l *lease) record(e capture.Event) {
	e.At = time.Since(l.began)
	l.link.Record(e)
}
