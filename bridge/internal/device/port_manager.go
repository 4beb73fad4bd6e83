package device

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/backoff"
	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/gateway"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/port"
	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// Pauses before a port is opened again; a change of the hardware ends one.
const (
	reopenFirst = 100 * time.Millisecond // udev may still be setting modes
	reopenMax   = 5 * time.Second
)

var (
	// errUnwanted closes a port because the device shall have another port, or none.
	errUnwanted = errors.New("it is no longer needed")
	// errWritesFail closes a port whose writes fail.
	errWritesFail = errors.New("it no longer accepts data")
	// errDisplaced says why a path is not opened.
	errDisplaced = fmt.Errorf("a different stick is now at its path: %w", port.ErrGone)
)

// portManager opens the port when it is wanted, and reopens it after it was lost. While the port is not open, it
// knows the reason.
type portManager struct {
	*core
	settings   *settings
	modem      *modem
	pump       *pump
	recheck    chan struct{} // signals run that the Want or the hardware may have changed
	useChanged chan struct{} // signals that pins or the rule may have changed

	dialer      gateway.Dialer // only run uses it
	dialTimeout time.Duration  // of the next dial; 0: the usual one; only run uses it

	mu           sync.Mutex
	release      context.CancelCauseFunc // makes run close the port; nil: it is not open
	fault        fault
	noOpenBefore time.Time          // earliest next open: another program has the port, and each open disturbs it
	busyUntil    time.Time          // until then the port counts as used by another program; see unseenUserTime
	isRequested  bool               // somebody asked for the port: run opens it, also again when it was lost
	requests     []chan<- error     // each gets the result of the next open
	pins         int                // see pin
	dialError    *gateway.AwayError // why the last dial failed; nil: it did not
	unsteadyAt   time.Time          // when a dial last found the gateway unsteady; zero: never
	orders       orders             // for a rule with Standby
}

// fault says why the port is not open. Zero: it is open, or nobody has asked for it.
type fault struct {
	text string
	away bool // the hardware is not there
	busy bool // another program has the port
}

// applySpec makes w the device's Want, and closes the port if w needs another one. It holds mu, so that no
// open sees the new rule with the settings that were kept for the old one.
func (m *portManager) applySpec(spec Want, hardwareChanged bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	old, lineBefore := m.spec(), m.settings.inForce()
	m.currentSpec.Store(&spec)
	if !spec.Present { // also if the port is not open
		m.zigbeeRun.portLost(&spec)
	}
	chans.Signal(m.useChanged)
	if old.Rule.Standby != spec.Rule.Standby {
		m.orders = orders{}
		chans.Signal(m.recheck)
		m.config.Changed()
	}
	if old.Rule.Line != spec.Rule.Line {
		m.settings.applyRule(lineBefore)
	}
	if old.Openable() == spec.Openable() && old.port() == spec.port() {
		if hardwareChanged && m.release == nil {
			chans.Signal(m.recheck)
		}
		if m.release != nil && m.slot.IsDead() {
			m.release(errWritesFail) // its reader does not notice while it waits for a consumer
		}
		return
	}
	if m.release != nil {
		m.release(errUnwanted)
	}
	m.noOpenBefore = time.Time{}
	m.busyUntil = time.Time{}
	chans.Signal(m.recheck)
	m.config.Changed()
}

// run keeps the port open while it is wanted, until ctx is done.
func (m *portManager) run(ctx context.Context) {
	pause := backoff.Backoff{First: reopenFirst, Most: reopenMax}
	hold := time.NewTimer(time.Hour)
	hold.Stop()
	for ctx.Err() == nil {
		var retry <-chan time.Time
		switch isWanted, openable := m.wantsOpen(); {
		case !openable:
		case m.spec().Rule.Standby:
			retry = m.serveOrder(ctx, hold)
		case isWanted:
			began := time.Now()
			wasOpen, err := m.serve(ctx, hold)
			if ctx.Err() != nil || errors.Is(err, errUnused) {
				continue
			}
			if time.Since(began) > reopenMax {
				pause.Reset()
			}
			m.noteNotOpen(wasOpen, err)
			retry = time.After(pause.Next())
		default:
			if err := m.inspect(); errors.Is(err, port.ErrBusy) {
				retry = time.After(inspectInterval)
			} else if err != nil {
				retry = time.After(pause.Next())
			}
		}
		select {
		case <-retry:
		case <-m.recheck:
			pause.Reset()
		case <-hold.C:
			if left := m.pauses.Left(m.portHoldTime()); left > 0 {
				hold.Reset(left)
			} else {
				m.endAll(session.CloseError{Code: session.CodeGone, Text: m.whyGone()})
			}
		case <-ctx.Done():
		}
	}
	hold.Stop()
}

// openAndServe opens the port with the settings in force, and lets the sessions use it until
// it is lost, ctx is done, or follow wants another port. Then it starts the timer
// hold. It reports whether the port was open.
func (m *portManager) openAndServe(ctx context.Context, hold *time.Timer) (wasOpen bool, err error) {
	m.mu.Lock()
	wanted := m.spec().port()
	portSpec := m.settings.over(wanted)
	m.mu.Unlock()
	port, err := m.open(ctx, portSpec)
	if err != nil {
		return false, err
	}
	m.modem.probe(port)
	inner, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if !m.install(ctx, wanted, portSpec, port, cancel) {
		_ = port.Close()
		return false, errUnwanted
	}
	hold.Stop()
	m.silence.portOpened()
	defer m.silence.portClosed()
	m.leases.spawn(func() { cancel(m.pump.run(inner, port)) })
	if watcher, ok := port.(modemWatcher); ok {
		m.leases.spawn(func() { m.modem.watch(inner, watcher) })
	}
	m.awaitRelease(inner, port)
	m.removePort(ctx, port, context.Cause(inner))
	m.mu.Lock()
	m.release = nil
	m.mu.Unlock()
	m.modem.forget()
	_ = port.Close() // unblocks its reader
	hold.Reset(m.portHoldTime())
	return true, context.Cause(inner)
}

// removePort takes a port from the sessions before it is closed, and counts the bytes that it may never send. The
// writers learn of them now, since their sessions may end before the next port comes. why has released the port.
func (m *portManager) removePort(ctx context.Context, port slot.Port, why error) {
	isEnding := ctx.Err() != nil
	if isEnding {
		m.pump.bus.settle()
		m.settings.drainEarlierSessions()
	}
	isOrderly := (isEnding || errors.Is(why, errUnused)) && !m.slot.IsDead()
	if unsent := queued(port); (!isOrderly || unsent > 0) && !m.spec().isModbusServer() {
		for _, l := range m.leases.all() {
			l.gaps.Add(1)
		}
		if isOrderly {
			m.notifyWritersOfLoss(uint64(unsent))
		}
	}
	if isEnding {
		m.endAll(endReason(ctx)) // while the sessions still have the port
	}
	isDrained := errors.Is(why, errStalled)
	if uncertain := m.slot.Remove(); !isOrderly && !isDrained {
		m.notifyWritersOfLoss(uncertain)
	}
}

// openTTY opens the stick's tty. The Want may be seconds old, and the kernel gives a free path to the next stick
// that is plugged in. So openTTY checks twice which stick has the path. The check before the open leaves the other
// stick's DTR and RTS alone. The check after the open makes sure that no bytes reach that stick.
func (m *portManager) openTTY(portSpec PortSpec) (slot.Port, error) {
	spec := m.spec()
	stick := cmp.Or(spec.Bootloader, spec.Candidate)
	if m.config.IsDisplaced(stick) {
		return nil, errDisplaced
	}
	opened, err := m.config.Open(portSpec)
	if err == nil && m.config.IsDisplaced(stick) {
		_ = opened.Close()
		return nil, errDisplaced
	}
	return opened, err
}

// install gives the newly opened port to the sessions. It returns false if the device
// was ended, or wants another port, since the open began.
func (m *portManager) install(ctx context.Context, wanted, opened PortSpec, port slot.Port, release context.CancelCauseFunc) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	isStillWanted := m.spec().port() == wanted && m.spec().Openable()
	if ctx.Err() != nil || !isStillWanted || !m.mayConnectLocked() {
		return false
	}
	m.setFaultLocked(nil)
	m.release = release
	m.opens.Add(1)
	m.settings.install(port, opened, func() { release(errWritesFail) })
	m.completeRequestsLocked() // after install: callers of request use the slot at once
	m.log.Info("port opened", "path", wanted.Path)
	m.config.Changed()
	return true
}

// noteNotOpen notes why the port is not open. If it was open until now, the users of the
// device are told that it is away.
func (m *portManager) noteNotOpen(wasOpen bool, err error) {
	m.mu.Lock()
	isNew := m.setFaultLocked(err)
	text := m.fault.text
	users := m.leases.all()
	openable := m.spec().Openable()
	if m.fault.busy && len(users) == 0 {
		m.isRequested = false // no further tries until somebody asks again
	}
	m.busyUntil = time.Time{}
	if busyErr, ok := errors.AsType[*port.BusyError](err); ok {
		if busyErr.MovedLines {
			m.noOpenBefore = time.Now().Add(inspectInterval)
		}
		if busyErr.By == "" {
			m.busyUntil = time.Now().Add(unseenUserTime)
		}
	}
	if !wasOpen && !errors.Is(err, errUnwanted) {
		m.completeRequestsLocked()
	}
	m.mu.Unlock()
	if wasOpen && len(users) > 0 {
		m.log.Warn("device is unavailable, its sessions are held", "hold", m.portHoldTime(), "err", text)
	} else if wasOpen || (openable && isNew) {
		m.log.Warn("port is not open", "err", text)
	}
	if wasOpen {
		m.history.Add(capture.Event{Kind: capture.Port, Text: text})
		m.config.Lost()
		m.zigbeeRun.portLost(m.spec())
		for _, l := range users {
			l.role.portLost()
			l.link.OfferControl(session.Control{Kind: session.KindPort, Bits: session.PortAway, Text: clip(text)})
		}
	}
	m.config.Changed()
}

// isAway reports whether err means that the hardware is not there, or that the port must be
// opened again. Other errors mean that it is there and cannot be used.
func isAway(err error) bool {
	return errors.Is(err, port.ErrGone) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, errUnwanted) || errors.Is(err, errWritesFail)
}

// setFaultLocked notes why the port is not open; nil: it is open, or nobody has asked
// for it. It reports whether the text has changed. mu is held.
func (m *portManager) setFaultLocked(err error) (changed bool) {
	text := ""
	switch {
	case err == nil:
	case !m.spec().Present:
		text = registry.DetailUnplugged
	case errors.Is(err, errUnwanted):
		text = "being reopened"
	default:
		text = err.Error()
	}
	changed = m.fault.text != text
	m.fault = fault{text, isAway(err), errors.Is(err, port.ErrBusy)}
	return changed
}

// status returns why the port is not open, and whether it shall be closed for lack of users.
func (m *portManager) status() (why fault, unused bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	why = m.fault
	if kept := m.keptFaultLocked(); kept != nil {
		why.text = kept.Cause
	}
	return why, m.isUnusedLocked()
}

// whyGone returns the reason for consumers whose sessions waited in vain for the port.
func (m *portManager) whyGone() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.whyGoneLocked()
}

// whyGoneLocked is whyGone for a caller that holds mu.
func (m *portManager) whyGoneLocked() string {
	switch {
	case m.spec().Candidate.Skip != "":
		return "skipped: " + m.spec().Candidate.Skip
	case !m.spec().Present:
		return registry.DetailUnplugged
	case m.fault.text == "":
		return "being opened"
	}
	return m.fault.text
}

// A port is opened when somebody first asks for the device, and then stays open. The
// agent does not open ports at its start: it would take them from programs of its own
// machine, and each open moves DTR and RTS, which resets many boards. Until the first
// open the port is only inspected from outside. A gateway, and a port whose
// rule has a history, are opened at once.

// inspectInterval is how often a port is inspected while another program has it. If only an
// open shows the other program, as when that runs in another container, opens are also
// this far apart: each moves DTR and RTS, and applications ask again and again.
const inspectInterval = 10 * time.Second

// unseenUserTime is how long a port counts as in use after an open has met the lock of a program that
// Look cannot see. A consumer that asks meanwhile gets a new try.
const unseenUserTime = 30 * time.Second

// errUnused closes a port that nobody uses, as its rule says.
var errUnused = errors.New("not in use")

// request makes run open the port, unless it is open, and waits for the result. If there
// is no port, the error is a *session.CloseError that says why.
func (m *portManager) request(ctx context.Context) error {
	return m.requestWithin(ctx, m.requestTimeout())
}

func (m *portManager) requestWithin(ctx context.Context, limit time.Duration) error {
	outcome := make(chan error, 1)
	m.mu.Lock()
	if m.release != nil || !m.mayOpenNowLocked() {
		defer m.mu.Unlock()
		return m.portErrorLocked()
	}
	m.isRequested = true
	m.requests = append(m.requests, outcome)
	m.mu.Unlock()
	chans.Signal(m.recheck)
	select {
	case err := <-outcome:
		return err
	case <-time.After(limit):
		return &session.CloseError{Code: session.CodeGone, Text: m.whyGone()}
	case <-ctx.Done():
		return ctx.Err()
	}
}

// mayOpenNowLocked reports whether a request may cause an open now. The caller holds mu.
func (m *portManager) mayOpenNowLocked() bool {
	return m.spec().Openable() && m.leases.closeReason() == nil && !time.Now().Before(m.noOpenBefore)
}

// portErrorLocked returns why there is no port, or nil if there is one. mu is held.
func (m *portManager) portErrorLocked() error {
	why := session.CloseError{Code: session.CodeGone, Text: m.whyGoneLocked()}
	switch closed := m.leases.closeReason(); {
	case closed != nil:
		why = *closed
	case m.release != nil:
		return nil
	case m.fault.busy && m.spec().Openable():
		why.Code = session.CodeOccupied
	}
	return &why
}

// completeRequests gives all callers of request their result.
func (m *portManager) completeRequests() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.completeRequestsLocked()
}

func (m *portManager) completeRequestsLocked() {
	for _, outcome := range m.requests {
		outcome <- m.portErrorLocked()
	}
	m.requests = nil
}

// wantsOpen reports whether the port shall be open, and whether there is one to open.
func (m *portManager) wantsOpen() (isWanted, openable bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.spec().Openable() {
		m.completeRequestsLocked()
	}
	// A history also has what the device sends while nobody uses it.
	openForHistory := m.spec().Rule.History > 0 && !time.Now().Before(m.noOpenBefore)
	openForGateway := m.spec().isGateway() && !m.spec().Rule.CloseUnused
	return m.isRequested || openForHistory || openForGateway, m.spec().Openable()
}

// inspect checks, without opening the port, whether it could be opened.
func (m *portManager) inspect() error {
	m.mu.Lock()
	path := m.spec().Candidate.Path
	isBusy := time.Now().Before(m.noOpenBefore) || time.Now().Before(m.busyUntil)
	m.mu.Unlock()
	if isBusy {
		return port.ErrBusy
	}
	var err error
	if !profile.IsGateway(path) {
		err = m.config.Look(path)
	}
	m.mu.Lock()
	changed := m.setFaultLocked(err)
	m.mu.Unlock()
	if changed && err != nil {
		m.log.Warn("port cannot be opened now", "err", err)
	}
	if changed {
		m.config.Changed()
	}
	return err
}

// awaitRelease returns when ctx, which belongs to the open port, is done. If the rule says so, it
// releases the port itself once nobody uses it.
func (m *portManager) awaitRelease(ctx context.Context, port slot.Port) {
	for ctx.Err() == nil {
		_, changed := m.leases.watch()
		if _, unused := m.status(); unused {
			m.releaseUnused(ctx, port)
			continue
		}
		select {
		case <-changed:
		case <-m.useChanged:
		case <-ctx.Done():
		}
	}
}

// isUnusedLocked reports whether the port shall be closed for lack of users. mu is held.
func (m *portManager) isUnusedLocked() bool {
	return m.spec().Rule.CloseUnused && len(m.leases.all()) == 0 && m.pins == 0
}

// releaseUnused lets the driver send the last bytes, and releases the port unless it has a user by
// then. It takes the gate, because a session that begins has the port before it has its lease.
func (m *portManager) releaseUnused(ctx context.Context, port slot.Port) {
	_ = m.settings.drain(ctx, port, likeDriver, func() bool { return false }) // takeOut counts the rest
	select {
	case m.leases.gate <- struct{}{}:
		defer func() { <-m.leases.gate }()
	case <-ctx.Done():
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isUnusedLocked() && m.release != nil {
		m.release(errUnused)
		m.release = nil
		m.isRequested = false
		m.settings.forgetSessions()
		m.log.Info("port closed, no longer in use")
	}
}

// pin keeps the port open without a lease, until unpin.
func (m *portManager) pin() (unpin func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pins++
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.pins--
		chans.Signal(m.useChanged)
	}
}

// A gateway is dialled as soon as it is published: only a dial shows whether it is there. When its
// connection ends, it is dialled again at once. For redialGrace nobody is told that the device is
// away. Writers wait meanwhile, and the next connection begins with a gap.

const (
	redialGrace = 2 * time.Second
	// Pauses between the dials within redialGrace.
	redialFirst = 50 * time.Millisecond
	redialMax   = 200 * time.Millisecond
	// minRedialTimeout is the shortest timeout of such a dial.
	minRedialTimeout = 250 * time.Millisecond
)

// errRedial ends a connection to a gateway on request.
var errRedial = &gateway.AwayError{Cause: "reconnecting", Next: "wait"}

// open opens the tty, or dials the gateway.
func (m *portManager) open(ctx context.Context, portSpec PortSpec) (slot.Port, error) {
	if !profile.IsGateway(portSpec.Path) {
		return m.openTTY(portSpec)
	}
	g, err := profile.ParseGateway(portSpec.Path)
	if err != nil {
		return nil, err
	}
	ctx, cancel := m.dialContext(ctx)
	defer cancel()
	m.dialer.Dial = m.config.Dial
	port, err := m.dialer.Open(ctx, gateway.Spec{
		Gateway: g, Line: portSpec.Line, DTR: portSpec.DTR, RTS: portSpec.RTS, Timeout: m.dialTimeout, LimitOf: m.limitOf, OnStall: m.noteStall,
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dialError, _ = errors.AsType[*gateway.AwayError](err)
	if err == nil && m.dialer.IsUnsteady() {
		m.unsteadyAt = time.Now()
	}
	return port, err
}

// limitOf is gateway.Spec.LimitOf. A radio's acknowledgement is no command, and has no limit. The Modbus bus
// withdraws a request at its own deadline, so the hour never passes. The limit only makes the kernel discard
// the request if this process ends.
func (m *portManager) limitOf(write []byte) time.Duration {
	spec := m.spec()
	if spec.isModbus() {
		return time.Hour
	}
	if (spec.Kind == "zwave" || spec.Kind == "zigbee") && onlyAcknowledges(write) {
		return 0
	}
	return spec.Rule.StaleLimitToDevice()
}

// noteStall is gateway.Spec.OnStall.
func (m *portManager) noteStall(lasted time.Duration, isReset bool) {
	text := "the connection to the gateway had an outage of {time}"
	if isReset {
		text = "the gateway did not acknowledge a command for {time}, so the connection was reset"
	}
	m.silence.discountOutage(lasted)
	m.report(incident.Incident{Kind: incident.Outage, Text: text, Lasted: lasted})
	m.config.Changed()
}

// serve calls openAndServe. If the connection to a gateway is lost, serve redials, and gives up after redialGrace
// without a connection. With Standby it does not redial: each dial needs an Order.
func (m *portManager) serve(ctx context.Context, hold *time.Timer) (wasOpen bool, err error) {
	wasOpen, err = m.openAndServe(ctx, hold)
	for errors.Is(err, errStalled) && ctx.Err() == nil {
		_, err = m.openAndServe(ctx, hold) // the device is away only if this fails
	}
	if !wasOpen || !m.spec().isGateway() {
		return wasOpen, err
	}
	defer func() { m.dialTimeout = 0 }()
	pause := backoff.Backoff{First: redialFirst, Most: redialMax}
	for lost := time.Now(); ctx.Err() == nil && m.mayRedialAfter(err) && time.Since(lost) < redialGrace; {
		m.log.Debug("gateway is dialled again", "err", err)
		m.dialTimeout = max(redialGrace-time.Since(lost), minRedialTimeout)
		var opened bool
		opened, err = m.openAndServe(ctx, hold)
		if opened {
			lost = time.Now()
			pause.Reset()
		} else {
			pause.Wait(ctx, 0, nil)
		}
	}
	return true, err
}

// mayRedialAfter reports whether serve may redial a gateway whose connection or dial ended with err.
func (m *portManager) mayRedialAfter(err error) bool {
	return isAway(err) && !errors.Is(err, errUnwanted) && !m.spec().Rule.Standby
}

// releaseFor makes run close the port, if it is open. A later request waits for the next open.
func (m *portManager) releaseFor(why error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.release != nil {
		m.release(why)
		m.release = nil
	}
}

// openDialTimeout is how long an OPEN waits for a dial. Its consumer gives up after 2 s, and would
// blame this node for a gateway that does not answer.
const openDialTimeout = 1500 * time.Millisecond

// requestTimeout returns how long a request waits for the port. A gateway that is away is refused at
// once, as an unplugged stick is. The request only brings its next dial forward.
func (m *portManager) requestTimeout() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.spec().isGateway():
		return openWaitTimeout
	case m.fault.away:
		return 0
	}
	return openDialTimeout
}

// awaitRedial waits for the redial of a gateway that has no connection. It has the same timeout as an OPEN.
func (m *portManager) awaitRedial() {
	if m.slot.Current() == nil && m.spec().isGateway() {
		_ = m.request(context.Background()) // the caller finds no port then
	}
}

// awaitDialTimeout bounds AwaitDial: the longest dial, with the negotiation of RFC 2217.
const awaitDialTimeout = 6 * time.Second

// gatewayProblem returns the code and text of the gateway's present problem. The text is empty if there is none.
func (m *portManager) gatewayProblem() (problem.Code, string) {
	port := m.slot.Current()
	m.mu.Lock()
	defer m.mu.Unlock()
	if kept := m.keptFaultLocked(); kept != nil {
		return problem.GatewayKept, kept.Cause + "; " + kept.Next
	}
	isUnreachable := port == nil && m.fault.away && m.spec().Present
	if away := m.dialError; isUnreachable && away != nil {
		return problem.GatewayAway, away.Cause + "; " + away.Next
	}
	if isStalled(port) {
		return problem.GatewayAway, "the gateway is not acknowledging data; check its power and the network"
	}
	if at := m.unsteadyAt; !at.IsZero() && time.Since(at) < gateway.SteadyTime {
		return problem.GatewayUnsteady, "the gateway keeps closing the connection, so bytes are lost; disconnect its other client, and check its log"
	}
	if c, ok := port.(*gateway.ComPort); ok {
		if writers, _ := splitByAccess(m.leases.all()); len(writers) > 0 {
			return problem.GatewaySettings, c.Problem(m.settings.requested())
		}
		return problem.GatewaySettings, c.Problem(m.spec().ruleLine())
	}
	return "", ""
}
