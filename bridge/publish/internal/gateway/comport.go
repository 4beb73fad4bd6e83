package gateway

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/internal/protocol/rfc2217"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/problem"
)

// responseTimeout is how long to wait for a gateway's response. Some gateways execute commands without
// confirming them, so the port continues after the timeout.
const responseTimeout = 500 * time.Millisecond

var (
	errNoComPort = fmt.Errorf("the gateway refuses RFC 2217: %w", port.ErrNoModemLines)
	errNotRead   = errors.New("the gateway is not reading from its connection")
)

// ComPort is a Port that speaks RFC 2217, so it has line settings, modem lines and break.
type ComPort struct {
	*Port
	isUnresponsive bool // the gateway did not confirm the last line settings; guarded by Port.mu
}

// negotiate offers RFC 2217 and sends the settings. If the connection ends in the meantime, Port.err
// has the reason.
func negotiate(p *Port, spec Spec) *ComPort {
	c := &ComPort{Port: p}
	p.mu.Lock()
	p.waitLocked(responseTimeout, func() bool { answered, _ := p.telnet.ComPort(); return answered })
	p.mu.Unlock()
	// Errors are ignored here. Problem reports the settings that the gateway does not apply.
	_ = c.sendCommands(func(t *rfc2217.Client) {
		t.WatchInputs()
		for output, drive := range []line.Drive{spec.DTR, spec.RTS} {
			if mask := []line.ModemLines{line.DTR, line.RTS}[output]; drive == line.DriveOn {
				t.SetOutputs(mask, mask)
			} else if drive == line.DriveOff {
				t.SetOutputs(mask, 0)
			}
		}
	})
	_ = c.SetLine(spec.Line)
	return c
}

// usableLocked returns the reason why the gateway cannot accept commands, or nil if it can. mu is held.
func (c *ComPort) usableLocked() error {
	if answered, agreed := c.telnet.ComPort(); c.err == nil && answered && !agreed {
		return errNoComPort
	}
	return c.err
}

// sendCommands calls add to encode commands, and queues them after the data that was written earlier.
func (c *ComPort) sendCommands(add func(*rfc2217.Client)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.usableLocked(); err != nil {
		return err
	}
	if len(c.wire) > maxCommands {
		return errNotRead
	}
	c.encodeLocked()
	add(c.telnet)
	c.wire = c.telnet.Output(c.wire)
	c.changed.Broadcast()
	return nil
}

// SetLine sends line settings to the gateway, and waits for its responses. It fails if the gateway
// responds with settings that differ too much (see line.Settings.Near).
func (c *ComPort) SetLine(s line.Settings) error {
	if err := s.Check(); err != nil {
		return err
	}

	if err := c.sendCommands(func(t *rfc2217.Client) {
		_, confirmed := t.Line()
		// The responses to the previous settings may have arrived after the timeout.
		c.line = s
		c.isUnresponsive = c.isUnresponsive && !confirmed
		t.SetLine(s)
	}); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isUnresponsive {
		c.waitLocked(responseTimeout, func() bool { _, confirmed := c.telnet.Line(); return confirmed })
	}

	now, confirmed := c.telnet.Line()
	c.isUnresponsive = !confirmed
	if !now.Near(s) {
		return fmt.Errorf("the gateway has set %v instead of %v: %w", now, s, line.ErrSettings)
	}
	return nil
}

// Line returns the line settings that the gateway has confirmed, or else the requested ones.
func (c *ComPort) Line() line.Settings {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now, _ := c.telnet.Line(); !now.IsZero() {
		return now
	}
	return c.line
}

// Problem returns a problem if the gateway does not apply settings, and the zero value otherwise. Refused line
// settings are a problem only while they equal wanted.
func (c *ComPort) Problem(wanted line.Settings) problem.Problem {
	c.mu.Lock()
	defer c.mu.Unlock()
	answered, agreed := c.telnet.ComPort()
	now, _ := c.telnet.Line()
	_, refused := c.telnet.Modem()
	switch {
	case !answered:
		return problem.Problem{
			Code:  problem.GatewaySettings,
			Cause: "the gateway is not responding to RFC 2217, so 0xFF bytes may be corrupted",
			Next:  "switch it to RFC 2217, or use tcp:// if it passes raw bytes",
		}
	case !agreed:
		return problem.Problem{
			Code:  problem.GatewaySettings,
			Cause: "the gateway speaks Telnet but refuses RFC 2217, so line settings and modem lines do not reach it",
			Next:  "enable RFC 2217 on the gateway",
		}
	case !now.Near(c.line) && c.line == wanted:
		return problem.Problem{
			Code:  problem.GatewaySettings,
			Cause: fmt.Sprintf("the gateway has set %v instead of %v", now, c.line),
			Next:  "use line settings that it supports",
		}
	case refused != 0:
		return problem.Problem{
			Code:  problem.GatewaySettings,
			Cause: fmt.Sprintf("the gateway did not set %v as requested", refused),
			Next:  "check whether its port has modem lines",
		}
	}
	return problem.Problem{}
}

// IsUnconfirmed reports whether the gateway has failed to respond to the last line settings.
func (c *ComPort) IsUnconfirmed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, confirmed := c.telnet.Line()
	return c.isUnresponsive && !confirmed
}

// SetModem sets the outputs in the mask. The commands for DTR and RTS are sent in one write.
func (c *ComPort) SetModem(mask, on line.ModemLines) error {
	return c.sendCommands(func(t *rfc2217.Client) { t.SetOutputs(mask, on) })
}

// SetBreak begins (on) or ends (off) a break.
func (c *ComPort) SetBreak(to line.Drive) error {
	return c.sendCommands(func(t *rfc2217.Client) { t.SetBreak(to) })
}

// Modem returns the modem lines that are on.
func (c *ComPort) Modem() (line.ModemLines, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	on, _ := c.telnet.Modem()
	return on, c.usableLocked()
}

// WatchModem calls changed with the modem lines that are on, once immediately and then after each
// change. It returns nil when ctx is done, and an error when the connection ends.
func (c *ComPort) WatchModem(ctx context.Context, changed func(line.ModemLines)) error {
	defer context.AfterFunc(ctx, c.wake)()
	for ctx.Err() == nil {
		reported, err := c.Modem()
		if err != nil {
			return err
		}
		changed(reported)
		c.mu.Lock()
		for on, _ := c.telnet.Modem(); on == reported && c.err == nil && ctx.Err() == nil; on, _ = c.telnet.Modem() {
			c.changed.Wait()
		}
		c.mu.Unlock()
	}
	return nil
}

// PurgeInput drops received bytes that have not been read, both here and at the gateway.
func (c *ComPort) PurgeInput() error {
	_ = c.sendCommands(func(t *rfc2217.Client) { t.Purge(rfc2217.PurgeReceive) }) // Problem or Read reports the cause
	return c.Port.PurgeInput()
}

// PurgeOutput drops written bytes that have not been sent, both here and at the gateway.
func (c *ComPort) PurgeOutput() error {
	_ = c.Port.PurgeOutput() // never fails
	return c.sendCommands(func(t *rfc2217.Client) { t.Purge(rfc2217.PurgeTransmit) })
}
