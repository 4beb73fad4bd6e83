package device

import (
	"context"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/kinds"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/slot"
	"github.com/serialspan/serialspan/bridge/session"
)

// modemLines are all modem lines that a port can have.
const modemLines = line.ModemOutputs | line.CTS | line.DSR | line.DCD | line.RI

// modemRetryInterval is the delay before a change is sent again to a consumer whose window was full.
const modemRetryInterval = 200 * time.Millisecond

// The registry and ACCEPT limit the number and length of capabilities.
const (
	maxCapabilities = 16
	maxCapability   = 32 // bytes
)

// ruleCapabilities is the number of capabilities reserved for the rule: one for history, plus either one for
// Modbus or two for hupcl.
const ruleCapabilities = 3

// modem tracks whether the port has modem lines and what their state is. It sends changes to the consumers.
type modem struct {
	*core
	outputsChanged chan struct{} // signals that DTR or RTS were set
	// sending is held while the state is sent to consumers, so that all of them get the states in the same order.
	sending sync.Mutex

	mu            sync.Mutex
	hasLines      bool            // the port had modem lines when it was last open
	on            line.ModemLines // lines that were on when last seen
	known         bool            // the field on is valid
	outputChanges uint64          // number of calls to noteOutputs
}

func newModem(c *core) *modem {
	found := c.spec().Candidate
	// Until the first open, assume that USB ttys and UARTs have modem lines.
	guess := found.Hardware.VID != "" || found.Driver != ""
	return &modem{core: c, outputsChanged: make(chan struct{}, 1), hasLines: guess}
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
	m.hasLines = exists
}

// mayExist reports whether the port has modem lines, or has never been opened.
func (m *modem) mayExist() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.hasLines || m.opens.Load() == 0
}

// hasHUPCL reports whether the device has session.CapabilityHUPCL. With that capability, a consumer switches DTR
// and RTS off when its program closes a PTY. It requires an output that the rule does not fix. A Modbus bus never
// has it, because programs cannot change the outputs of a bus.
func (m *modem) hasHUPCL() bool {
	spec := m.spec()
	isOn := spec.Rule.HUPCL == line.DriveOn || (spec.Rule.HUPCL == line.DriveUnchanged && kinds.Of(spec.Kind).ResetsAtOpen)
	hasFreeOutput := spec.Rule.DTR == line.DriveUnchanged || spec.Rule.RTS == line.DriveUnchanged
	programMayChangeOutput := hasFreeOutput && !spec.isModbus()
	return isOn && programMayChangeOutput && m.mayExist()
}

// capabilities returns the device's capabilities. If the port has modem lines, they include the profile's reset
// recipes.
func (m *modem) capabilities() (list []string) {
	m.mu.Lock()
	spec, exists := m.spec(), m.hasLines
	m.mu.Unlock()

	if exists {
		list = append(list, session.CapabilityModem)
		for _, r := range spec.Profile.Recipes {
			if capability := session.CapabilityReset + r.Name; len(list) < maxCapabilities-ruleCapabilities && len(capability) <= maxCapability {
				list = append(list, capability)
			}
		}
	}

	if spec.isModbus() {
		list = append(list, session.CapabilityModbus)
	}
	if spec.Rule.History > 0 {
		list = append(list, session.CapabilityHistory)
	}
	if m.hasHUPCL() {
		list = append(list, session.CapabilityHUPCL)
		// The default for boards does not apply to RFC 2217: esptool leaves the lines in the state that its board
		// needs.
		if spec.Rule.HUPCL == line.DriveOn {
			list = append(list, session.CapabilityHUPCLRFC2217)
		}
	}
	return list
}

// state returns the lines that are on, as last seen.
func (m *modem) state() (on line.ModemLines, known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.on, m.known
}

// update stores a state that WatchModem has reported. The report may be older than the last call to noteOutputs.
// So if its outputs differ from the known ones, update keeps the known ones and requests a new read.
func (m *modem) update(on line.ModemLines) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if differ := (on ^ m.on) & line.ModemOutputs; m.known && differ != 0 {
		on ^= differ
		m.requestRead()
	}
	m.on, m.known = on&modemLines, true
}

// forget marks the state as unknown, because the lines are no longer watched.
func (m *modem) forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.known = false
}

// noteOutputs records the outputs that steps have set. It does not query the driver, which can take milliseconds.
func (m *modem) noteOutputs(steps []profile.Step) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.outputChanges++
	for _, s := range steps {
		mask, on := outputs(s)
		m.on = m.on&^mask | on
	}
}

// requestRead makes the watcher read the lines again.
func (m *modem) requestRead() { chans.Signal(m.outputsChanged) }

func modemControl(on line.ModemLines) session.Control {
	return session.Control{Kind: session.KindModem, Bits: uint64(on & modemLines), Mask: uint64(modemLines)}
}

// watch sends the state of the modem lines to all consumers of the device. It pauses while there are no consumers,
// because watching occupies a thread in the kernel. It runs until ctx is done, or the port turns out to have no
// modem lines.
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

// watchUsed watches the modem lines until the device has no consumers left.
func (m *modem) watchUsed(ctx context.Context, port modemWatcher) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	updated := make(chan struct{}, 1)
	ended := make(chan error, 1)
	go func() {
		ended <- port.WatchModem(ctx, func(on line.ModemLines) {
			m.update(on)
			chans.Signal(updated)
		})
	}()

	retry := time.NewTimer(time.Hour)
	defer retry.Stop()
	for {
		users, changed := m.leases.watch()
		if len(users) == 0 {
			cancel()
		} else if !m.sendState() {
			retry.Reset(modemRetryInterval)
		}

		select {
		case <-updated:
		case <-changed:
		case <-retry.C:
		case <-m.outputsChanged:
			m.read()
		case err := <-ended:
			m.forget()
			return err
		}
	}
}

// read reads the modem lines after the outputs were set. This is needed because WatchModem only reports changes of
// inputs.
func (m *modem) read() {
	port, ok := m.slot.Current().(modemReader)
	if !ok {
		return
	}
	m.mu.Lock()
	before := m.outputChanges
	m.mu.Unlock()
	on, err := port.Modem()
	m.mu.Lock()
	defer m.mu.Unlock()
	// If the outputs were set during the read, its result may be outdated. Another read follows in that case.
	if err == nil && m.outputChanges == before {
		m.on, m.known = on&modemLines, true
	}
}

// sendState sends the state of the modem lines to each consumer that does not have it yet. It reports whether all
// of their sessions had room for it.
func (m *modem) sendState() bool {
	m.sending.Lock()
	defer m.sending.Unlock()

	leases := m.leases.all()
	on, known := m.state()
	all := true
	for _, l := range leases {
		if !known || l.sentModem == int(on)+1 {
			continue
		}
		if l.sentModem == 0 && len(m.outputsChanged) > 0 {
			continue // the state may predate this session, and a new read is already pending
		}

		if l.link.OfferControl(modemControl(on)) {
			l.sentModem = int(on) + 1
		} else {
			all = false
		}
	}
	return all
}
