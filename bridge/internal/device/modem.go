package device

import (
	"context"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// modemWatcher is a Port that reports changes of its modem inputs.
type modemWatcher interface {
	// WatchModem calls changed with the modem lines that are on: at once, and after
	// each change of an input. It runs until ctx is done or the port is closed, and
	// fails at once if the port has no modem lines.
	WatchModem(ctx context.Context, changed func(line.ModemLines)) error
}

// modemLines are all modem lines that a port can have.
const modemLines = line.ModemOutputs | line.CTS | line.DSR | line.DCD | line.RI

// modemAgain is how long to wait until a change is sent again to a consumer whose window
// had no room for it.
const modemAgain = 200 * time.Millisecond

func modemControl(on line.ModemLines) session.Control {
	return session.Control{Kind: session.KindModem, Bits: uint64(on & modemLines), Mask: uint64(modemLines)}
}

// watchModem tells all users of the device how its modem lines stand. Without users it does
// not watch, since that costs a thread that waits in the kernel. It runs until ctx is
// done or the port turns out to have no modem lines.
func (d *Device) watchModem(ctx context.Context, m modemWatcher) {
	for ctx.Err() == nil {
		d.mu.Lock()
		used, changed := len(d.leases) > 0, d.changed
		d.mu.Unlock()
		if !used {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		if err := d.watchUsed(ctx, m); err != nil {
			d.log.Debug("modem lines are not watched", "err", err)
			return
		}
	}
}

// watchUsed watches until nobody uses the device.
func (d *Device) watchUsed(ctx context.Context, m modemWatcher) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	seen := make(chan struct{}, 1)
	ended := make(chan error, 1)
	go func() {
		ended <- m.WatchModem(ctx, func(on line.ModemLines) {
			d.mu.Lock()
			d.modem, d.modemKnown = on&modemLines, true
			d.mu.Unlock()
			wake(seen)
		})
	}()
	again := time.NewTimer(time.Hour)
	defer again.Stop()
	for {
		d.mu.Lock()
		used, changed := len(d.leases) > 0, d.changed
		d.mu.Unlock()
		if !used {
			cancel()
		} else if !d.tellModem() {
			again.Reset(modemAgain)
		}
		select {
		case <-seen:
		case <-changed:
		case <-again.C:
		case <-d.outputsChanged:
			d.readModem()
		case err := <-ended:
			d.mu.Lock()
			d.modemKnown = false
			d.mu.Unlock()
			return err
		}
	}
}

// readModem reads the modem lines after outputs were set: WatchModem reports inputs only.
func (d *Device) readModem() {
	m, ok := d.slot.Current().(interface {
		Modem() (line.ModemLines, error)
	})
	if !ok {
		return
	}
	if on, err := m.Modem(); err == nil {
		d.mu.Lock()
		d.modem, d.modemKnown = on&modemLines, true
		d.mu.Unlock()
	}
}

// tellModem sends the state of the modem lines to each consumer that does not know it
// yet. It reports whether all of them had room for it.
func (d *Device) tellModem() bool {
	d.tellingModem.Lock()
	defer d.tellingModem.Unlock()
	d.mu.Lock()
	leases, on, known := d.leases, d.modem, d.modemKnown
	d.mu.Unlock()
	all := true
	for _, l := range leases {
		if !known || l.toldModem == int(on)+1 {
			continue
		}
		if l.toldModem == 0 && len(d.outputsChanged) > 0 {
			continue // on may be older than the session, and the caller reads the lines again next
		}
		if l.link.OfferControl(modemControl(on)) {
			l.toldModem = int(on) + 1
		} else {
			all = false
		}
	}
	return all
}
