package device

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/backoff"
	"github.com/serialspan/serialspan/bridge/internal/gateway"
	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry"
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

// dialling is the state of a device that is behind a gateway.
type dialling struct {
	dialer  gateway.Dialer // only Run uses it
	timeout time.Duration  // of the next dial; 0: the usual one; only Run uses it

	// Guarded by Device.mu.
	away       *gateway.AwayError // why the last dial failed; nil: it did not
	unsteady   time.Time          // when a dial last found the gateway unsteady; zero: never
	lineLogged bool               // the log says that a raw gateway gets no line settings
}

// IsGateway reports whether the device is behind a gateway.
func (d *Device) IsGateway() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.want.isGateway()
}

func (w Want) isGateway() bool { return profile.IsGateway(w.Candidate.Path) }

// isRawGateway reports whether the device is behind a gateway that carries only bytes.
func (w Want) isRawGateway() bool {
	if !w.isGateway() {
		return false
	}
	g, _ := profile.ParseGateway(w.Candidate.Path)
	return !g.RFC2217
}

// open opens the tty, or dials the gateway.
func (d *Device) open(ctx context.Context, spec PortSpec) (slot.Port, error) {
	if !profile.IsGateway(spec.Path) {
		return d.config.Open(spec)
	}
	g, err := profile.ParseGateway(spec.Path)
	if err != nil {
		return nil, err
	}
	d.dialling.dialer.Dial = d.config.Dial
	port, err := d.dialling.dialer.Open(ctx, gateway.Spec{Gateway: g, Line: spec.Line, DTR: spec.DTR, RTS: spec.RTS, Timeout: d.dialling.timeout})
	d.mu.Lock()
	defer d.mu.Unlock()
	d.dialling.away, _ = errors.AsType[*gateway.AwayError](err)
	if err == nil && d.dialling.dialer.IsUnsteady() {
		d.dialling.unsteady = time.Now()
	}
	return port, err
}

// serve is openAndServe. For a gateway it returns only when there has been no connection for
// redialGrace.
func (d *Device) serve(ctx context.Context, hold *time.Timer) (wasOpen bool, err error) {
	if wasOpen, err = d.openAndServe(ctx, hold); !wasOpen || !d.IsGateway() {
		return wasOpen, err
	}
	defer func() { d.dialling.timeout = 0 }()
	pause := backoff.Backoff{First: redialFirst, Most: redialMost}
	for lost := time.Now(); ctx.Err() == nil && isAway(err) && !errors.Is(err, errUnwanted) && time.Since(lost) < redialGrace; {
		d.log.Debug("gateway is dialled again", "err", err)
		d.dialling.timeout = max(redialGrace-time.Since(lost), redialLeast)
		var opened bool
		if opened, err = d.openAndServe(ctx, hold); opened {
			lost = time.Now()
			pause.Reset()
		} else {
			pause.Wait(ctx, 0, nil)
		}
	}
	return true, err
}

// Redial ends the connection to the gateway, if there is one, and waits for the next dial. Sessions
// go on. The error is a *session.CloseError that says why there is no connection, or that of ctx.
func (d *Device) Redial(ctx context.Context) error {
	d.mu.Lock()
	if d.release != nil {
		d.release(errRedial)
		d.release = nil
	}
	d.mu.Unlock()
	return d.AwaitDial(ctx)
}

// openDialPatience is how long an OPEN waits for a dial. Its consumer gives up after 2 s, and would
// blame this node for a gateway that does not answer.
const openDialPatience = 1500 * time.Millisecond

// openPatience returns how long a request waits for the port. A gateway that is away is refused at
// once, as an unplugged stick is. The request only brings its next dial forward.
func (d *Device) openPatience() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case !d.want.isGateway():
		return waitPatience
	case d.away:
		return 0
	}
	return openDialPatience
}

// awaitRedial waits while a gateway is dialled again, as long as an OPEN does.
func (d *Device) awaitRedial() {
	if d.slot.Current() == nil && d.IsGateway() {
		_ = d.requestPort(context.Background()) // the caller finds no port then
	}
}

// dialPatience bounds AwaitDial: the longest dial, with the negotiation of RFC 2217.
const dialPatience = 6 * time.Second

// AwaitDial dials the gateway unless it is connected, and waits for the result. Errors: see Redial.
func (d *Device) AwaitDial(ctx context.Context) error { return d.requestPortWithin(ctx, dialPatience) }

// GatewayProblem returns "cause; next step" while a gateway is away, is unsteady or does not carry
// out settings, else "".
func (d *Device) GatewayProblem() string {
	port := d.slot.Current()
	d.mu.Lock()
	defer d.mu.Unlock()
	if away := d.dialling.away; port == nil && d.away && away != nil && d.want.Present {
		return away.Cause + "; " + away.Next
	}
	if at := d.dialling.unsteady; !at.IsZero() && time.Since(at) < gateway.SteadyTime {
		return "the gateway keeps closing the connection, so bytes are lost; end its other client, and check its log"
	}
	if c, ok := port.(*gateway.ComPort); ok {
		if writers, _ := split(d.leases); len(writers) > 0 {
			return c.Problem(d.lineLocked(nil))
		}
		return c.Problem(d.ruleLineLocked())
	}
	return ""
}

// showGatewayLocked corrects v for line settings that may not be in force. mu is held.
func (d *Device) showGatewayLocked(v *registry.Device, port slot.Port) {
	note := ""
	if c, ok := port.(*gateway.ComPort); ok && c.IsUnconfirmed() {
		note = "the gateway does not confirm its line settings"
	} else if d.want.isRawGateway() {
		if v.Line = ""; len(d.leases) > 0 && !d.override.line.IsZero() {
			note = fmt.Sprintf("the gateway keeps its own line settings, and is not told %v", d.override.line)
		}
	}
	if v.Detail == "" {
		v.Detail = note
	}
}

// noteRawLineLocked logs once that a program's line settings do not reach a raw gateway. mu is held.
func (d *Device) noteRawLineLocked(s line.Settings) {
	if !s.IsZero() && !d.dialling.lineLogged && d.want.isRawGateway() {
		d.dialling.lineLogged = true
		d.log.Info("line settings do not reach a raw gateway, it keeps its own", "line", s)
	}
}
