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

// Drive returns the control that sets the outputs in mask. It raises those that are also in on, and
// lowers the others.
func Drive(mask, on line.ModemLines) session.Control {
	mask &= line.ModemOutputs
	return session.Control{Kind: session.KindModem, Mask: uint64(mask), Bits: uint64(on & mask)}
}

// Opened returns the control for a program's first open.
func Opened() session.Control { return session.Control{Kind: session.KindModem, AtOpen: true} }

// Closed returns the control for a program's last close with HUPCL. Its Mask is empty, because the owner knows which
// outputs are fixed.
func Closed() session.Control { return session.Control{Kind: session.KindModem, AtClose: true} }

// BeginBreak returns the control that begins a break.
func BeginBreak() session.Control { return session.Control{Kind: session.KindBreak, Bits: 1} }

// EndBreak returns the control that ends a break.
func EndBreak() session.Control { return session.Control{Kind: session.KindBreak} }

// Break returns the control for a break of the given length, at least 1 ms. The owner does the timing.
func Break(length time.Duration) session.Control {
	return session.Control{Kind: session.KindBreak, Millis: uint64(max(length.Milliseconds(), 1))}
}

// Drain returns a control that the owner acknowledges once the device's driver has sent all earlier
// bytes. It is a Drive with an empty mask. This works because the owner always drains the driver before
// it sets modem lines.
func Drain() session.Control { return Drive(0, 0) }

func isDrain(c session.Control) bool { return c == Drain() }

// isSignal reports whether c requires a device with modem lines.
func isSignal(c session.Control) bool {
	return c.Kind == session.KindModem || c.Kind == session.KindBreak || c.Kind == session.KindReset
}

// IsLasting reports whether c sets state that survives a lost session or a replug. The other controls
// are actions, which are carried out at most once.
func IsLasting(c session.Control) bool {
	setsOutputs := c.Kind == session.KindModem && !isDrain(c)
	beginsOrEndsBreak := c.Kind == session.KindBreak && c.Millis == 0
	return c.Kind == session.KindLine || setsOutputs || beginsOrEndsBreak
}
