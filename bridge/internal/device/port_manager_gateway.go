package device

import (
	"context"
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/backoff"
	"github.com/serialspan/serialspan/bridge/internal/gateway"
	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/problem"
)

// A gateway is dialled as soon as it is published: only a dial shows whether it is there. When its
// connection ends, it is dialled again at once. For redialGrace nobody is told that the device is
// away. Writers wait meanwhile, and the next connection begins with a gap.

const (
	redialGrace = 2 * time.Second
	// Pauses between the dials within redialGrace.
	redialFirst = 50 * time.Millisecond
	redialMost  = 200 * time.Millisecond
	// redialLeast is the shortest timeout of such a dial.
	redialLeast = 250 * time.Millisecond
)

// errRedial ends a connection to a gateway on request.
var errRedial = &gateway.AwayError{Cause: "being dialled again", Next: "wait"}

// open opens the tty, or dials the gateway.
func (m *portManager) open(ctx context.Context, spec PortSpec) (slot.Port, error) {
	if !profile.IsGateway(spec.Path) {
		return m.openTTY(spec)
	}
	g, err := profile.ParseGateway(spec.Path)
	if err != nil {
		return nil, err
	}
	ctx, cancel := m.whileOrdered(ctx)
	defer cancel()
	m.dialer.Dial = m.config.Dial
	port, err := m.dialer.Open(ctx, gateway.Spec{Gateway: g, Line: spec.Line, DTR: spec.DTR, RTS: spec.RTS, Timeout: m.dialTimeout})
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dialError, _ = errors.AsType[*gateway.AwayError](err)
	if err == nil && m.dialer.IsUnsteady() {
		m.unsteady = time.Now()
	}
	return port, err
}

// serve is openAndServe. For a gateway it returns only when there has been no connection for
// redialGrace.
func (m *portManager) serve(ctx context.Context, hold *time.Timer) (wasOpen bool, err error) {
	if wasOpen, err = m.openAndServe(ctx, hold); !wasOpen || !m.want().isGateway() {
		return wasOpen, err
	}
	defer func() { m.dialTimeout = 0 }()
	pause := backoff.Backoff{First: redialFirst, Most: redialMost}
	for lost := time.Now(); ctx.Err() == nil && isAway(err) && !errors.Is(err, errUnwanted) && !m.want().Rule.Standby && time.Since(lost) < redialGrace; {
		m.log.Debug("gateway is dialled again", "err", err)
		m.dialTimeout = max(redialGrace-time.Since(lost), redialLeast)
		var opened bool
		if opened, err = m.openAndServe(ctx, hold); opened {
			lost = time.Now()
			pause.Reset()
		} else {
			pause.Wait(ctx, 0, nil)
		}
	}
	return true, err
}

// hangUp ends the connection to the gateway, if there is one.
func (m *portManager) hangUp() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.release != nil {
		m.release(errRedial)
		m.release = nil
	}
}

// openDialPatience is how long an OPEN waits for a dial. Its consumer gives up after 2 s, and would
// blame this node for a gateway that does not answer.
const openDialPatience = 1500 * time.Millisecond

// openPatience returns how long a request waits for the port. A gateway that is away is refused at
// once, as an unplugged stick is. The request only brings its next dial forward.
func (m *portManager) openPatience() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.want().isGateway():
		return waitPatience
	case m.fault.away:
		return 0
	}
	return openDialPatience
}

// awaitRedial waits while a gateway is dialled again, as long as an OPEN does.
func (m *portManager) awaitRedial() {
	if m.slot.Current() == nil && m.want().isGateway() {
		_ = m.request(context.Background()) // the caller finds no port then
	}
}

// dialPatience bounds AwaitDial: the longest dial, with the negotiation of RFC 2217.
const dialPatience = 6 * time.Second

// gatewayProblem is Device.gatewayProblem.
func (m *portManager) gatewayProblem() (problem.Code, string) {
	port := m.slot.Current()
	m.mu.Lock()
	defer m.mu.Unlock()
	if kept := m.keptLocked(); kept != nil {
		return problem.GatewayKept, kept.Cause + "; " + kept.Next
	}
	if away := m.dialError; port == nil && m.fault.away && away != nil && m.want().Present {
		return problem.GatewayAway, away.Cause + "; " + away.Next
	}
	if at := m.unsteady; !at.IsZero() && time.Since(at) < gateway.SteadyTime {
		return problem.GatewayUnsteady, "the gateway keeps closing the connection, so bytes are lost; end its other client, and check its log"
	}
	if c, ok := port.(*gateway.ComPort); ok {
		if writers, _ := split(m.leases.all()); len(writers) > 0 {
			return problem.GatewaySettings, c.Problem(m.settings.asked())
		}
		return problem.GatewaySettings, c.Problem(m.want().ruleLine())
	}
	return "", ""
}
