package device

import (
	"context"
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/port"
	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// A port is opened when somebody first asks for the device, and then stays open. The
// agent does not open ports at its start: it would take them from programs of its own
// machine, and each open moves DTR and RTS, which resets many boards. Until the first
// open the port is only inspected from outside. A gateway, and a port whose
// rule has a history, are opened at once.

// inspectAgain is how often a port is inspected while another program has it. If only an
// open shows the other program, as when that runs in another container, opens are also
// this far apart: each moves DTR and RTS, and applications ask again and again.
const inspectAgain = 10 * time.Second

// unseenUserTime is how long a port counts as in use after an open has met the lock of a program that
// Look cannot see. A consumer that asks meanwhile gets a new try.
const unseenUserTime = 30 * time.Second

// errUnused closes a port that nobody uses, as its rule says.
var errUnused = errors.New("nobody uses it")

// request makes run open the port, unless it is open, and waits for the result. If there
// is no port, the error is a *session.CloseError that says why.
func (m *portManager) request(ctx context.Context) error {
	return m.requestWithin(ctx, m.openPatience())
}

func (m *portManager) requestWithin(ctx context.Context, limit time.Duration) error {
	outcome := make(chan error, 1)
	m.mu.Lock()
	if m.release != nil || !m.want().Openable() || m.leases.closeReason() != nil || time.Now().Before(m.noOpenBefore) {
		defer m.mu.Unlock()
		return m.portErrorLocked()
	}
	m.isRequested = true
	m.requests = append(m.requests, outcome)
	m.mu.Unlock()
	wake(m.recheck)
	patience := time.NewTimer(limit)
	defer patience.Stop()
	select {
	case err := <-outcome:
		return err
	case <-patience.C:
		return &session.CloseError{Code: session.CodeGone, Text: m.whyGone()}
	case <-ctx.Done():
		return ctx.Err()
	}
}

// portErrorLocked returns why there is no port, or nil if there is one. mu is held.
func (m *portManager) portErrorLocked() error {
	why := session.CloseError{Code: session.CodeGone, Text: m.whyGoneLocked()}
	switch closed := m.leases.closeReason(); {
	case closed != nil:
		why = *closed
	case m.release != nil:
		return nil
	case m.fault.busy && m.want().Openable():
		why.Code = session.CodeOccupied
	}
	return &why
}

// answerRequests gives all callers of request their result.
func (m *portManager) answerRequests() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.answerRequestsLocked()
}

func (m *portManager) answerRequestsLocked() {
	for _, outcome := range m.requests {
		outcome <- m.portErrorLocked()
	}
	m.requests = nil
}

// wantsOpen reports whether the port shall be open, and whether there is one to open.
func (m *portManager) wantsOpen() (asked, openable bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.want().Openable() {
		m.answerRequestsLocked()
	}
	// A history also has what the device sends while nobody uses it.
	keeps := m.want().Rule.History > 0 && !time.Now().Before(m.noOpenBefore)
	keeps = keeps || m.want().isGateway() && !m.want().Rule.CloseUnused
	return m.isRequested || keeps, m.want().Openable()
}

// inspect checks, without opening the port, whether it could be opened.
func (m *portManager) inspect() error {
	m.mu.Lock()
	path, spared := m.want().Candidate.Path, time.Now().Before(m.noOpenBefore) || time.Now().Before(m.busyUntil)
	m.mu.Unlock()
	if spared {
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
	return m.want().Rule.CloseUnused && len(m.leases.all()) == 0 && m.pins == 0
}

// releaseUnused lets the driver send the last bytes, and releases the port unless it has a user by
// then. It takes the gate, because a session that begins has the port before it has its lease.
func (m *portManager) releaseUnused(ctx context.Context, port slot.Port) {
	_ = m.settings.drain(ctx, port, likeDriver, func() bool { return false }) // Close reports bytes that it drops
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
		m.release, m.isRequested = nil, false
		m.settings.forgetSessions()
		m.log.Info("port closed, nobody uses it")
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
		wake(m.useChanged)
	}
}
