package port

import (
	"cmp"
	"fmt"
	"log/slog"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Config says which tty to open, and with which settings.
type Config struct {
	Path      string        // path of the tty; required
	Line      line.Settings // default: line.Default
	DTR, RTS  line.Drive    // default: on, which is how Linux leaves them after an open
	RS485     line.RS485    // default: leave the mode unchanged
	SysfsRoot string        // where lowLatency finds the timer of an FTDI chip; default: "/sys"
	// CloseWait is how long Close waits for the driver to send its bytes. The default is one second.
	// With a negative value, Close does not wait.
	CloseWait time.Duration
	Logger    *slog.Logger // default: discard
}

// complete returns c with its defaults filled in. It fails for settings that this system cannot apply.
func (c Config) complete() (Config, error) {
	if c.RS485.On && !hasRS485 {
		return c, problem.Advise(fmt.Errorf("%w on this system", ErrNoRS485), "remove rs485, and use an adapter that switches direction automatically")
	}
	c.Line = cmp.Or(c.Line, line.Default())
	if err := c.Line.Check(); err != nil {
		return c, err
	}
	c.CloseWait = cmp.Or(c.CloseWait, time.Second)
	c.SysfsRoot = cmp.Or(c.SysfsRoot, "/sys")
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c, nil
}

// outputsToSet returns which outputs to set after an open, and which of those to switch on.
func outputsToSet(dtr, rts line.Drive) (mask, on line.ModemLines) {
	for _, output := range [...]struct {
		drive line.Drive
		line  line.ModemLines
	}{{dtr, line.DTR}, {rts, line.RTS}} {
		switch output.drive {
		case line.DriveOn:
			mask |= output.line
			on |= output.line
		case line.DriveOff:
			mask |= output.line
		case line.DriveUnchanged:
		}
	}
	return mask, on
}
