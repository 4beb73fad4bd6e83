package device

import (
	"net"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// meteredConn is a stream that knows whether a line on its way is paid by the byte.
type meteredConn interface{ IsMetered() bool }

// agreeOnRest chooses the interval of PINGs for a new stream of l, and the hold time that goes
// with it. It returns 0 for a consumer that knows no such interval. The gate is held.
func (d *Device) agreeOnRest(l *lease, conn net.Conn, open session.Open) time.Duration {
	c, ok := conn.(meteredConn)
	metered, wanted := ok && c.IsMetered(), session.RestPing
	if metered {
		wanted = session.MeteredPing
	}
	if l.metered.Swap(metered) != metered {
		d.hold(l)
	}
	ping := session.AgreedPing(open.PingMillis, wanted)
	if ping == 0 {
		l.link.SetPingAfter(0)
	} else {
		l.link.SetPingAfter(ping + session.OwnerLag)
	}
	return ping
}

// verifyConsumers checks at once whether the consumers that have the device are still there,
// because another one asks for it. At rest the next PING may be many seconds away.
func (d *Device) verifyConsumers() {
	d.mu.Lock()
	leases := d.leases
	d.mu.Unlock()
	for _, l := range leases {
		l.link.Verify()
	}
}
