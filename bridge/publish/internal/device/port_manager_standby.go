package device

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/gateway"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// If a gateway's rule has Standby, each dial needs an Order, even after the gateway has closed an idle connection.
// The reason is that another host may have taken over the gateway.

// Order is an instruction to a device whose gateway rule has Standby.
type Order struct {
	// Dial permits one dial and the resulting connection. Each dial has a different number. 0 cancels the current
	// dial or closes the connection.
	Dial uint64
	// Publishes is true if the registry should list the device on this host. When it becomes false, the device's
	// sessions end.
	Publishes bool
	// Dialler is the other host that has the gateway, or zero if none is known.
	Dialler identity.NodeID
	// Silent is the host that had the gateway and has stopped responding, or zero if there is none.
	Silent identity.NodeID
}

// Standby is the current state of a gateway whose rule has Standby.
type Standby struct {
	Rule   registry.Standby // Role, Term and Turn are not set
	Failed uint64           // the last Order.Dial whose dial has failed, or whose connection has ended
	IsUp   bool             // the gateway is connected
	InUse  bool             // the device has a session
}

// errStandsBy is the device's fault while it has no Order to dial.
var errStandsBy = &gateway.AwayError{Cause: "this host is on standby, and only connects to the gateway when it takes over", Next: "see `serialspan status`"}

// orders holds the latest Order for a gateway with Standby, and the progress in carrying it out. portManager.mu
// guards it.
type orders struct {
	Order
	hasOrder                bool
	startedDial, failedDial uint64             // Order.Dial of the last dial that started, and of the last that ended
	cancelDial              context.CancelFunc // cancels the current dial; nil before the first dial
	isHandedOver            bool               // Publishes has become false, and the sessions have not been ended yet

	lostAt  time.Time // time at which the connection ended; zero if it has not, or the loss has been handled
	lostErr error
}

// Standby returns the state of the device's gateway. ok is false if its rule has no Standby.
func (d *Device) Standby() (s Standby, ok bool) {
	m, spec := d.portManager, d.spec()
	if !spec.Rule.Standby {
		return Standby{}, false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return Standby{
		Rule:   standbyOf(spec.Name, spec.Candidate.Path, spec.Rule),
		Failed: m.orders.failedDial,
		IsUp:   m.release != nil,
		InUse:  len(d.leases.all()) > 0,
	}, true
}

// standbyOf returns the parts of a rule that other hosts need to know.
func standbyOf(name, address string, r profile.Rule) registry.Standby {
	nodes := func(all bool, lists ...[]identity.NodeID) registry.Nodes {
		if all {
			return registry.Nodes{All: true}
		}
		return registry.Nodes{IDs: slices.Compact(slices.SortedFunc(slices.Values(slices.Concat(lists...)), identity.NodeID.Compare))}
	}
	return registry.Standby{
		Name: name, Address: address, Trusts: nodes(len(r.StandbyNodes) == 0, r.StandbyNodes),
		Allow: nodes(!r.IsRestricted(), r.Allow), AllowRead: nodes(!r.IsRestricted() || r.AllMayRead, r.Allow, r.AllowRead),
	}
}

// Obey carries out an Order. It does not block. It does nothing unless the rule has Standby.
func (d *Device) Obey(o Order) {
	m := d.portManager
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &m.orders
	if !m.spec().Rule.Standby || (s.hasOrder && s.Order == o) {
		return
	}

	mayHavePublished := s.Publishes || !s.hasOrder
	if mayHavePublished && !o.Publishes {
		s.isHandedOver = true
	}
	s.Order = o
	s.hasOrder = true

	switch {
	case o.Dial != 0 && m.release != nil:
		s.startedDial = o.Dial // the connection may have been opened before the rule had Standby
	case o.Dial != 0:
	case m.release != nil:
		m.release(errStandsBy)
		m.release = nil
	case s.cancelDial != nil:
		s.cancelDial()
	}

	chans.Signal(m.recheck)
	m.config.Changed()
}

// IsPublished reports whether the registry should list the device. It is false while another host has the device's
// gateway.
func (d *Device) IsPublished() bool {
	m := d.portManager
	m.mu.Lock()
	defer m.mu.Unlock()
	isConnectedWithoutOrder := !m.orders.hasOrder && m.release != nil
	return !m.spec().Rule.Standby || m.orders.Publishes || isConnectedWithoutOrder
}

// mayConnectLocked reports whether the device may connect. With Standby, the current Order must permit the dial
// that was started. The caller holds mu.
func (m *portManager) mayConnectLocked() bool {
	return !m.spec().Rule.Standby || (m.orders.Dial != 0 && m.orders.Dial == m.orders.startedDial)
}

// dialContext returns the context for a dial. An Order can cancel it.
func (m *portManager) dialContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.orders.cancelDial = cancel
	if !m.mayConnectLocked() {
		cancel()
	}
	return ctx, cancel
}

// serveOrder replaces serve for a rule with Standby. It dials if an Order allows that. The caller must call it
// again, at the latest when the returned channel fires.
func (m *portManager) serveOrder(ctx context.Context, hold *time.Timer) <-chan time.Time {
	s := &m.orders
	m.mu.Lock()
	dial := s.Dial
	isNew := dial != 0 && dial != s.startedDial
	if isNew {
		s.startedDial = dial
	}
	m.mu.Unlock()

	if isNew {
		wasOpen, err := m.openAndServe(ctx, hold)
		if ctx.Err() != nil {
			return nil
		}
		m.noteDialEnded(dial, wasOpen, err)
	}
	m.endHandedOver()

	m.mu.Lock()
	lost, err := s.lostAt, s.lostErr
	left := redialGrace - time.Since(lost)
	if left <= 0 {
		s.lostAt = time.Time{}
	}
	otherHostHasGateway := !s.Dialler.IsZero() && !s.Publishes
	if lost.IsZero() && (m.fault.text == "" || otherHostHasGateway) {
		m.setFaultLocked(errStandsBy)
		m.dialError = nil
	}
	m.mu.Unlock()

	if left > 0 {
		return time.After(left)
	}
	if !lost.IsZero() {
		m.noteNotOpen(true, err)
	}
	m.completeRequests()
	return nil
}

// noteDialEnded records why a dial has failed, or why its connection has ended. Consumers are not notified until
// redialGrace after the end of a connection.
func (m *portManager) noteDialEnded(dial uint64, wasOpen bool, err error) {
	s := &m.orders
	m.mu.Lock()
	isCancelled := !wasOpen && (errors.Is(err, errUnwanted) || !m.mayConnectLocked())
	if wasOpen {
		s.lostAt = time.Now()
	}
	if isCancelled {
		m.dialError = nil
	} else {
		s.lostErr = err
	}
	notifyNow := !isCancelled && s.lostAt.IsZero()
	m.mu.Unlock()

	if notifyNow {
		m.noteNotOpen(false, err)
	}

	m.mu.Lock()
	s.failedDial = dial // set last, so that the fault is already recorded when the device is published
	m.mu.Unlock()
	m.config.Changed()
}

// endHandedOver ends the sessions if another host now publishes the device. Their consumers then look for the
// device on that host.
func (m *portManager) endHandedOver() {
	m.mu.Lock()
	s := &m.orders
	isHandedOver, to := s.isHandedOver, s.Dialler
	s.isHandedOver = false
	if isHandedOver {
		s.lostAt = time.Time{}
	}
	m.mu.Unlock()
	if !isHandedOver {
		return
	}
	why := session.CloseError{Code: session.CodeMoved, Text: "another host is connecting to the gateway"}
	if !to.IsZero() {
		why.Text = "now at " + m.config.NameOf(to)
	}
	m.zigbeeRun.portLost(m.spec())
	m.endAll(why)
}

// keptFaultLocked returns a fault if the gateway refuses this host while the previous host is not responding. The
// gateway is then probably keeping that host's connection. Otherwise it returns nil. The caller holds mu.
func (m *portManager) keptFaultLocked() *gateway.AwayError {
	isRefused := m.dialError != nil && m.dialError.IsRefusal && m.fault.away
	if m.orders.Silent.IsZero() || !isRefused {
		return nil
	}
	return &gateway.AwayError{
		Cause: fmt.Sprintf("the gateway is refusing this host, and is probably still holding the connection from host %s, which is not responding",
			m.config.NameOf(m.orders.Silent)),
		Next: "restart the gateway, and set it to replace an old client (ser2net: kickolduser) or to close an idle one",
	}
}
