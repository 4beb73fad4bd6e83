package gateway

import (
	"context"
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/problem"
)

// ProxyPort is a Port on an ESPHome device. It has line settings, and may have DTR and RTS, but no inputs and no break.
// Port.mu guards its fields.
type ProxyPort struct {
	*Port
	asked   line.Settings   // the settings that were last requested; Port.line has those in force
	lacking line.ModemLines // outputs that were to be on from the start, and that the port does not have
	taken   Gap             // lies before the bytes of the last read
}

// Read is like Port.Read.
func (c *ProxyPort) Read(b []byte) (int, error) { return c.ReadTaking(b, func() {}) }

// ReadTaking is like Port.ReadTaking.
func (c *ProxyPort) ReadTaking(b []byte, beforeCopy func()) (int, error) {
	return c.Port.ReadTaking(b, func() {
		c.taken, c.proxy.gap = c.proxy.gap, Gap{}
		beforeCopy()
	})
}

// TakeGap returns the gap that belongs before the bytes of the last read, once.
func (c *ProxyPort) TakeGap() (gap Gap) {
	c.mu.Lock()
	defer c.mu.Unlock()
	gap, c.taken = c.taken, Gap{}
	return gap
}

// WasClosedByGateway returns false, because an ESPHome device also closes its connections in order before a restart.
func (c *ProxyPort) WasClosedByGateway() bool { return false }

// awaitLocked waits for a response, which follows the written bytes. mu is held.
func (c *ProxyPort) awaitLocked(done func() bool) {
	c.waitLocked(max(time.Until(c.proxy.busyUntil), 0)+responseTimeout, done)
}

// requestLocked calls add to encode a request, and queues it after the data that was written earlier. mu is held.
func (c *ProxyPort) requestLocked(add func()) error {
	c.awaitLocked(func() bool { return len(c.out) == 0 })
	if c.err != nil {
		return c.err
	}
	if len(c.wire) > maxCommands {
		return errNotRead
	}

	c.encodeLocked()
	add()
	c.wire = c.proxy.Output(c.wire)
	c.changed.Broadcast()
	return nil
}

// SetLine sends line settings, and waits for the response. It fails if the device does not have them. Of settings with
// XON/XOFF, it applies the rest, because many programs inherit that from their terminal's defaults.
func (c *ProxyPort) SetLine(s line.Settings) error {
	if err := s.Check(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()

	sent := withoutXONXOFF(s)
	if !c.proxy.Info().IsZWave && esphome.Lacks(sent) == "" {
		if err := c.requestLocked(func() { c.proxy.SetLine(sent) }); err != nil {
			return err
		}
		c.awaitLocked(func() bool { return c.proxy.LineResult() != esphome.ResultAwaited })
		if c.proxy.LineResult() != esphome.ResultRefused {
			c.line = sent
		}
	}

	c.asked = s
	if why := c.whyNotSetLocked(); why != "" {
		return fmt.Errorf("%s: %w", why, line.ErrSettings)
	}
	return nil
}

func withoutXONXOFF(s line.Settings) line.Settings {
	if s.Flow == line.FlowXONXOFF {
		s.Flow = line.FlowNone
	}
	return s
}

// whyNotSetLocked returns why the last line settings are not in force, or "" if they are. mu is held.
func (c *ProxyPort) whyNotSetLocked() string {
	switch {
	case c.proxy.Info().IsZWave && c.asked != c.line:
		return fmt.Sprintf("a Z-Wave proxy has no line settings, so %v is not applied", c.asked)
	case esphome.Lacks(withoutXONXOFF(c.asked)) != "":
		return fmt.Sprintf("ESPHome does not support %s, so it cannot set %v", esphome.Lacks(c.asked), c.asked)
	case c.proxy.LineResult() == esphome.ResultRefused:
		return fmt.Sprintf("the ESPHome device has refused %v", c.asked)
	case c.asked.Flow == line.FlowXONXOFF:
		return fmt.Sprintf("ESPHome does not support XON/XOFF, so the port runs at %v without flow control", c.line)
	}
	return ""
}

// IsUnconfirmed reports whether the device has failed to respond to the last line settings.
func (c *ProxyPort) IsUnconfirmed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.proxy.LineResult() == esphome.ResultAwaited && c.asked == c.line
}

// Problem returns a problem if the device does not apply settings, and the zero value otherwise. Line settings are a
// problem only while they equal wanted.
func (c *ProxyPort) Problem(wanted line.Settings) problem.Problem {
	c.mu.Lock()
	defer c.mu.Unlock()
	found := func(cause, next string) problem.Problem {
		return problem.Problem{Code: problem.GatewaySettings, Cause: cause, Next: next}
	}

	_, arePinsRefused := c.proxy.Outputs()
	switch why := c.whyNotSetLocked(); {
	case c.asked == wanted && why != "":
		return found(why, "use line settings that it supports")
	case c.asked == wanted && wanted.Flow == line.FlowRTSCTS && !c.proxy.Info().IsUSB:
		return found("ESPHome ignores RTS/CTS on a port that is not USB", "use line settings without flow control")
	case arePinsRefused:
		return found("the ESPHome device did not set DTR and RTS as requested", "check its log")
	case c.lacking != 0:
		return found(fmt.Sprintf("that port of the ESPHome device has no pin for %v", c.lacking), "add dtr_pin or rts_pin to its serial_proxy")
	}
	return problem.Problem{}
}

// SetModem sets the outputs in the mask that the port has. It fails if there is none.
func (c *ProxyPort) SetModem(mask, on line.ModemLines) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if mask&c.proxy.Info().Outputs == 0 {
		return fmt.Errorf("that port of the ESPHome device has no pin for %v: %w", mask, port.ErrNoModemLines)
	}
	return c.requestLocked(func() { c.proxy.SetOutputs(mask, on) })
}

// SetBreak fails to begin a break, because ESPHome has none.
func (c *ProxyPort) SetBreak(to line.Drive) error {
	if to != line.DriveOn {
		return nil
	}
	return fmt.Errorf("ESPHome cannot send a break: %w", port.ErrNoModemLines)
}

// Modem returns the outputs that are on.
func (c *ProxyPort) Modem() (line.ModemLines, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.proxy.Info().Outputs == 0 {
		return 0, port.ErrNoModemLines
	}
	on, _ := c.proxy.Outputs()
	return on, c.err
}

// WatchModem reports the outputs once, because there are no inputs. It returns nil when ctx is done.
func (c *ProxyPort) WatchModem(ctx context.Context, changed func(line.ModemLines)) error {
	on, err := c.Modem()
	if err != nil {
		return err
	}

	changed(on)
	select {
	case <-ctx.Done():
		return nil
	case <-c.ended:
		return port.ErrClosed
	}
}
