package device

import (
	"context"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// modemLines are all modem lines that a port can have.
const modemLines = line.ModemOutputs | line.CTS | line.DSR | line.DCD | line.RI

// modemAgain is how long to wait until a change is sent again to a consumer whose window
// had no room for it.
const modemAgain = 200 * time.Millisecond

// Limits of the registry and of ACCEPT.
const (
	maxCapabilities = 16
	maxCapability   = 32 // bytes
)

// ruleCapabilities is the room for the capabilities that a rule adds: history, and either modbus or the two of hupcl.
const ruleCapabilities = 3

// modem knows whether the port has modem lines and how they stand, and tells the consumers.
type modem struct {
	*core
	outputsChanged chan struct{} // signals that DTR or RTS were set
	// telling is held while consumers are told the lines, so that all get the states in the same order.
	telling sync.Mutex

	mu     sync.Mutex
	exists bool            // the port had modem lines when it was last open
	on     line.ModemLines // as last seen
	known  bool            // on is known
	noted  uint64          // calls of noteOutputs
}

func newModem(c *core) *modem {
	found := c.want().Candidate
	guess := found.Hardware.VID != "" || found.Driver != "" // until the first open: USB ttys and UARTs have modem lines
	return &modem{core: c, outputsChanged: make(chan struct{}, 1), exists: guess}
}

// probe finds out whether an opened port has modem lines.
func (m *modem) probe(open slot.Port) {
	port, exists := open.(modemReader)
	if exists {
		_, err := port.Modem()
		exists = err == nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.exists = exists
}

// mayExist reports whether the port has modem lines, or was never open.
func (m *modem) mayExist() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.exists || m.opens.Load() == 0
}

// kindBoard is the kind of microcontroller boards. Their tools rely on a reset at each open.
const kindBoard = "board"

// hasHUPCL reports whether the device has session.CapabilityHUPCL: a consumer then switches DTR and
// RTS off when its program closes a PTY. That needs a line that may move, and no program moves those
// of a Modbus bus.
func (m *modem) hasHUPCL() bool {
	w := m.want()
	isOn := w.Rule.HUPCL == line.DriveOn || w.Rule.HUPCL == line.DriveUnchanged && w.Kind == kindBoard
	return isOn && !w.isModbus() && (w.Rule.DTR == line.DriveUnchanged || w.Rule.RTS == line.DriveUnchanged) && m.mayExist()
}

// capabilities returns what the device can do. With modem lines that includes the reset recipes of its profile.
func (m *modem) capabilities() (can []string) {
	m.mu.Lock()
	w, exists := m.want(), m.exists
	m.mu.Unlock()
	if exists {
		can = append(can, session.CapabilityModem)
		for _, r := range w.Profile.Recipes {
			if word := session.CapabilityReset + r.Name; len(can) < maxCapabilities-ruleCapabilities && len(word) <= maxCapability {
				can = append(can, word)
			}
		}
	}
	if w.isModbus() {
		can = append(can, session.CapabilityModbus)
	}
	if w.Rule.History > 0 {
		can = append(can, session.CapabilityHistory)
	}
	if m.hasHUPCL() {
		can = append(can, session.CapabilityHUPCL)
		if w.Rule.HUPCL == line.DriveOn { // not by the kind: esptool leaves the lines as its board needs them
			can = append(can, session.CapabilityHUPCLRFC2217)
		}
	}
	return can
}

// state returns the lines that are on, as last seen.
func (m *modem) state() (on line.ModemLines, known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.on, m.known
}

// set takes a report of the port's watch. The report may be older than the last noteOutputs. So if its outputs
// differ, set keeps the known ones, and makes the watcher read the lines again.
func (m *modem) set(on line.ModemLines) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if differ := (on ^ m.on) & line.ModemOutputs; m.known && differ != 0 {
		on ^= differ
		m.outputsMoved()
	}
	m.on, m.known = on&modemLines, true
}

// forget notes that nobody watches the lines any more.
func (m *modem) forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.known = false
}

// noteOutputs notes the outputs that steps have set. It does not ask the driver, which can take milliseconds.
func (m *modem) noteOutputs(steps []profile.Step) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.noted++
	for _, s := range steps {
		mask, on := outputs(s)
		m.on = m.on&^mask | on
	}
}

// outputsMoved makes the watcher read the lines again.
func (m *modem) outputsMoved() { chans.Signal(m.outputsChanged) }

func modemControl(on line.ModemLines) session.Control {
	return session.Control{Kind: session.KindModem, Bits: uint64(on & modemLines), Mask: uint64(modemLines)}
}

// watch tells all users of the device how its modem lines stand. Without users it does
// not watch, since that costs a thread that waits in the kernel. It runs until ctx is
// done or the port turns out to have no modem lines.
func (m *modem) watch(ctx context.Context, port modemWatcher) {
	for ctx.Err() == nil {
		users, changed := m.leases.watch()
		if len(users) == 0 {
			chans.Wait(ctx, changed)
			continue
		}
		if err := m.watchUsed(ctx, port); err != nil {
			m.log.Debug("modem lines are not watched", "err", err)
			return
		}
	}
}

// watchUsed watches until nobody uses the device.
func (m *modem) watchUsed(ctx context.Context, port modemWatcher) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	seen := make(chan struct{}, 1)
	ended := make(chan error, 1)
	go func() {
		ended <- port.WatchModem(ctx, func(on line.ModemLines) {
			m.set(on)
			chans.Signal(seen)
		})
	}()
	again := time.NewTimer(time.Hour)
	defer again.Stop()
	for {
		users, changed := m.leases.watch()
		if len(users) == 0 {
			cancel()
		} else if !m.tell() {
			again.Reset(modemAgain)
		}
		select {
		case <-seen:
		case <-changed:
		case <-again.C:
		case <-m.outputsChanged:
			m.read()
		case err := <-ended:
			m.forget()
			return err
		}
	}
}

// read reads the modem lines after outputs were set: WatchModem reports inputs only.
func (m *modem) read() {
	port, ok := m.slot.Current().(modemReader)
	if !ok {
		return
	}
	m.mu.Lock()
	before := m.noted
	m.mu.Unlock()
	on, err := port.Modem()
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil && m.noted == before { // else on may be outdated, and another read follows
		m.on, m.known = on&modemLines, true
	}
}

// tell sends the state of the modem lines to each consumer that does not know it
// yet. It reports whether all of them had room for it.
func (m *modem) tell() bool {
	m.telling.Lock()
	defer m.telling.Unlock()
	leases := m.leases.all()
	on, known := m.state()
	all := true
	for _, l := range leases {
		if !known || l.toldModem == int(on)+1 {
			continue
		}
		if l.toldModem == 0 && len(m.outputsChanged) > 0 {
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
