package gateway

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/port"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/rfc2217"
)

// responseTimeout is how long a gateway has for an answer. Some carry out commands and confirm none, so
// the port then goes on without it.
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

// negotiate offers RFC 2217 and sends the settings. If the connection ends meanwhile, Port.err
// says so.
func negotiate(p *Port, spec Spec) *ComPort {
	c := &ComPort{Port: p}
	p.mu.Lock()
	p.waitLocked(responseTimeout, func() bool { answered, _ := p.telnet.ComPort(); return answered })
	p.mu.Unlock()
	// Problem reports what the gateway does not carry out.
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

// usableLocked returns why the gateway takes no commands. mu is held.
func (c *ComPort) usableLocked() error {
	if answered, agreed := c.telnet.ComPort(); c.err == nil && answered && !agreed {
		return errNoComPort
	}
	return c.err
}

// sendCommands sends commands behind the data that were written before.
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

// SetLine asks the gateway for line settings, and waits for its answers. It fails if the gateway
// answers with settings that are not near them.
func (c *ComPort) SetLine(s line.Settings) error {
	if err := s.Check(); err != nil {
		return err
	}
	if err := c.sendCommands(func(t *rfc2217.Client) {
		_, confirmed := t.Line()
		// its last answers may only have been late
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

// Line returns the line settings as the gateway has confirmed them, else as they were asked for.
func (c *ComPort) Line() line.Settings {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now, _ := c.telnet.Line(); !now.IsZero() {
		return now
	}
	return c.line
}

// Problem returns "cause; next step" if the gateway does not carry out settings, else "". Line settings
// that it has refused count only if they are still wanted.
func (c *ComPort) Problem(wanted line.Settings) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	answered, agreed := c.telnet.ComPort()
	now, _ := c.telnet.Line()
	_, refused := c.telnet.Modem()
	switch {
	case !answered:
		return "the gateway is not responding to RFC 2217, so 0xFF bytes may be corrupted; switch it to RFC 2217, or use tcp:// if it passes raw bytes"
	case !agreed:
		return "the gateway speaks Telnet but refuses RFC 2217, so line settings and modem lines do not reach it; enable RFC 2217 on the gateway"
	case !now.Near(c.line) && c.line == wanted:
		return fmt.Sprintf("the gateway has set %v instead of %v; use line settings that it supports", now, c.line)
	case refused != 0:
		return fmt.Sprintf("the gateway did not set %v as requested; check whether its port has modem lines", refused)
	}
	return ""
}

// IsUnconfirmed reports whether the gateway has left the last line settings without an answer.
func (c *ComPort) IsUnconfirmed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, confirmed := c.telnet.Line()
	return c.isUnresponsive && !confirmed
}

// SetModem sets the outputs in the mask. Both commands leave in one write.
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

// WatchModem calls changed with the modem lines that are on: at once, and after each change. It
// runs until ctx is done, and then returns nil, or until the connection ends.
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

// PurgeInput drops what has arrived and was not read, here and at the gateway.
func (c *ComPort) PurgeInput() error {
	_ = c.sendCommands(func(t *rfc2217.Client) { t.Purge(rfc2217.PurgeReceive) }) // Problem or Read reports the cause
	return c.Port.PurgeInput()
}

// PurgeOutput drops what was written and not sent, here and at the gateway.
func (c *ComPort) PurgeOutput() error {
	_ = c.Port.PurgeOutput() // never fails
	return c.sendCommands(func(t *rfc2217.Client) { t.Purge(rfc2217.PurgeTransmit) })
}
