package uart

import (
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// SetLine returns the control that sets the line settings.
func SetLine(s line.Settings) session.Control {
	return session.Control{Kind: session.KindLine, Line: s.String()}
}

// Drive returns the control that sets the outputs in mask: those in on are switched on, the others off.
func Drive(mask, on line.ModemLines) session.Control {
	mask &= line.ModemOutputs
	return session.Control{Kind: session.KindModem, Mask: uint64(mask), Bits: uint64(on & mask)}
}

// Opened returns the control for a program's first open.
func Opened() session.Control { return session.Control{Kind: session.KindModem, AtOpen: true} }

// Closed returns the control for a program's last close with HUPCL. It names no output, since an owner
// of 0.1.0 would switch fixed lines off too.
func Closed() session.Control { return session.Control{Kind: session.KindModem, AtClose: true} }

// BeginBreak returns the control that begins a break.
func BeginBreak() session.Control { return session.Control{Kind: session.KindBreak, Bits: 1} }

// EndBreak returns the control that ends a break.
func EndBreak() session.Control { return session.Control{Kind: session.KindBreak} }

// Break returns the control for a break whose length the owner measures, 1 ms at least.
func Break(length time.Duration) session.Control {
	return session.Control{Kind: session.KindBreak, Millis: uint64(max(length.Milliseconds(), 1))}
}

// Drain returns the control that the owner acknowledges when the device's driver has sent all earlier
// bytes. The owner empties the driver before it sets modem lines, even none.
func Drain() session.Control { return Drive(0, 0) }

func isDrain(c session.Control) bool { return c == Drain() }

// isSignal reports whether c needs modem lines.
func isSignal(c session.Control) bool {
	return c.Kind == session.KindModem || c.Kind == session.KindBreak || c.Kind == session.KindReset
}

// IsLasting reports whether c sets a state, which outlives a lost session and a replug. The other
// controls are actions, which happen at most once.
func IsLasting(c session.Control) bool {
	setsOutputs := c.Kind == session.KindModem && !isDrain(c)
	beginsOrEndsBreak := c.Kind == session.KindBreak && c.Millis == 0
	return c.Kind == session.KindLine || setsOutputs || beginsOrEndsBreak
}
