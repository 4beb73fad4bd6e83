package device

import (
	"context"
	"net"

	"github.com/serialspan/serialspan/bridge/internal/gateway"
	"github.com/serialspan/serialspan/bridge/internal/port"
	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/line"
)

// These are what a port or a stream may be able to do beyond slot.Port and net.Conn.

// hookedReader is a Port that calls taking right before it takes bytes from the
// driver. taking must not wait for a lock.
type hookedReader interface {
	ReadTaking(p []byte, taking func()) (int, error)
}

// readAwaiter is a takingReader whose read can get bytes that have arrived after the call of taking.
type readAwaiter interface {
	// AwaitTake returns when no such read is under way.
	AwaitTake()
}

// signaller is a Port that can set modem lines and a break. The ports of package port
// are signallers; on a tty without modem lines their errors wrap port.ErrNoModemLines.
type signaller interface {
	// SetModem sets the outputs in the mask, all at one moment.
	SetModem(mask, on line.ModemLines) error
	// SetBreak begins (on) or ends (off) a break.
	SetBreak(to line.Drive) error
}

// modemReader is a Port that reads its modem lines. It fails if the port has none.
type modemReader interface {
	Modem() (line.ModemLines, error)
}

// modemWatcher is a Port that reports changes of its modem inputs.
type modemWatcher interface {
	// WatchModem calls changed with the modem lines that are on: at once, and after
	// each change of an input. It runs until ctx is done or the port is closed, and
	// fails at once if the port has no modem lines.
	WatchModem(ctx context.Context, changed func(line.ModemLines)) error
}

// meteredConn is a stream that knows whether a line on its way is paid by the byte.
type meteredConn interface{ IsMetered() bool }

func isMetered(conn net.Conn) bool {
	c, ok := conn.(meteredConn)
	return ok && c.IsMetered()
}

// fullPort has all that a tty and a gateway with RFC 2217 can do.
type fullPort interface {
	slot.Port
	slot.Queuer
	signaller
	modemReader
	modemWatcher
}

// A type assertion would fail in silence if one of these methods changed.
var (
	_ fullPort     = (*port.Port)(nil)
	_ fullPort     = (*gateway.ComPort)(nil)
	_ hookedReader = (*port.Port)(nil)
	_ hookedReader = (*gateway.Port)(nil)
	_ readAwaiter  = (*port.Port)(nil)
)

// isStalled reports whether the way to a gateway has an outage, which its connection has outlasted so far.
func isStalled(port slot.Port) bool {
	p, ok := port.(interface{ IsStalled() bool })
	return ok && p.IsStalled()
}

// queued returns how many bytes the driver has not sent yet; 0 if the port can't tell.
func queued(port slot.Port) int {
	q, ok := port.(slot.Queuer)
	if !ok {
		return 0
	}
	n, err := q.Queued()
	if err != nil {
		return 0 // a port that fails is taken out
	}
	return n
}
