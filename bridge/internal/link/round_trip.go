package link

import (
	"net"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// measuredConn is a stream whose transport measures the round trip, as those of the mesh do.
type measuredConn interface{ RoundTrip() time.Duration }

// RoundTripOf returns the latest round trip of a stream, at most session.MaxRoundTrip. It is 0 if the
// stream does not know it.
func RoundTripOf(conn net.Conn) time.Duration {
	if c, ok := conn.(measuredConn); ok {
		return min(c.RoundTrip(), session.MaxRoundTrip)
	}
	return 0
}

// SetRoundTrip sets the round trip that the deadlines allow for, until the link measures another.
func (l *Link) SetRoundTrip(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end.SetRoundTrip(d)
}

// followRoundTrip gives the session the round trip of its stream, as it was at most paceEvery ago. mu is held.
func (l *Link) followRoundTrip(now time.Duration) {
	l.askPace(now)
	if d := l.pacing.roundTrip; d > 0 {
		l.end.SetRoundTrip(d)
	}
}
