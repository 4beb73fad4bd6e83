package device

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/gateway"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// A gateway whose rule has Standby is never dialled unasked, not even after an idle close: another host
// may have taken it over. Each dial needs an Order.

// Order says what a device shall do about its gateway with standby.
type Order struct {
	// Dial allows one dial, and its connection. Each dial has another number. 0 ends a dial or a connection.
	Dial uint64
	// Publishes: the registry shall have the device at this node. When that ends, so do its sessions.
	Publishes bool
	// Dialler is another host that has the gateway; zero: none is known to.
	Dialler identity.NodeID
	// Silent is a host that had the gateway when it stopped answering; zero: there is none.
	Silent identity.NodeID
}

// Standby is a gateway whose rule has Standby, as its device sees it now.
type Standby struct {
	Rule   registry.Standby // without Role, Term and Turn
	Failed uint64           // the last Order.Dial whose dial has failed, or whose connection has ended
	IsUp   bool             // there is a connection
	InUse  bool             // the device has a session
}

// errStandsBy is why a device has no port while it has no Order to dial.
var errStandsBy = &gateway.AwayError{Cause: "this host is on standby, and only connects to the gateway when it takes over", Next: "see `serialspan status`"}

// orders is the state of the Orders for a gateway with standby. portManager.mu guards it.
type orders struct {
	Order
	hasOrder                bool
	startedDial, failedDial uint64             // numbers of dials
	cancelDial              context.CancelFunc // nil: there is no dial
	isHandedOver            bool               // Publishes has ended, and the sessions have not

	lostAt  time.Time // when the connection ended; zero: the users know it, or there was none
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
	return Standby{Rule: standbyOf(spec.Name, spec.Candidate.Path, spec.Rule), Failed: m.orders.failedDial, IsUp: m.release != nil, InUse: len(d.leases.all()) > 0}, true
}

// standbyOf returns what other hosts have to know of a rule.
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

// Obey carries an Order out. It does not block. It does nothing unless the rule has Standby.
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
		s.startedDial = o.Dial // the connection may be older than the rule's Standby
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

// IsPublished reports whether the registry shall have the device. It shall not while another host has its gateway.
func (d *Device) IsPublished() bool {
	m := d.portManager
	m.mu.Lock()
	defer m.mu.Unlock()
	isConnectedWithoutOrder := !m.orders.hasOrder && m.release != nil
	return !m.spec().Rule.Standby || m.orders.Publishes || isConnectedWithoutOrder
}

// mayConnectLocked reports whether a port may be used. mu is held.
func (m *portManager) mayConnectLocked() bool {
	return !m.spec().Rule.Standby || (m.orders.Dial != 0 && m.orders.Dial == m.orders.startedDial)
}

// dialContext returns the context for a dial, which an Order can end.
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

// noteDialEnded notes why a dial has failed, or its connection has ended. For redialGrace after a connection
// the users are not told.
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
	s.failedDial = dial // last, so that the device has its fault when it is published
	m.mu.Unlock()
	m.config.Changed()
}

// endHandedOver ends the sessions if another host publishes the device. Their consumers look for it there.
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

// keptFaultLocked returns the fault of a gateway that refuses this host, while the host that had it does not answer.
// Otherwise it returns nil. mu is held.
func (m *portManager) keptFaultLocked() *gateway.AwayError {
	isRefused := m.dialError != nil && m.dialError.IsRefusal && m.fault.away
	if m.orders.Silent.IsZero() || !isRefused {
		return nil
	}
	return &gateway.AwayError{
		Cause: fmt.Sprintf("the gateway is refusing this host, and is probably still holding the connection from host %s, which is not responding", m.config.NameOf(m.orders.Silent)),
		Next:  "restart the gateway, and set it to replace an old client (ser2net: kickolduser) or to close an idle one",
	}
}
