package accept

import (
	"context"
	"net"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
)

// LostPoll is the interval between checks of whether a client is still connected.
const LostPoll = 5 * time.Second

// TCPConfig returns the settings for a TCP listener whose clients can hold a device.
//
// They help to notice within 30 s that a client's host has died. On an idle connection the kernel sends keepalives
// (tcp(7), TCP_KEEPIDLE); on a busy one AwaitDeadHost checks for ACKs. TCP_USER_TIMEOUT would cover both cases, but it
// would also disconnect a healthy client that does not read for that long.
func TCPConfig() net.ListenConfig {
	config := net.ListenConfig{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 5 * time.Second, Count: 4}}
	config.SetMultipathTCP(false) // Go's default; such a socket refuses many options, and reports only on its first path
	return config
}

// AwaitDeadHost returns true when the host at the other end of conn has stopped acknowledging data, and false when ctx is done.
func AwaitDeadHost(ctx context.Context, conn net.Conn) bool {
	tick := time.Tick(LostPoll)
	for chans.Wait(ctx, tick) {
		if isHostDead(conn) {
			return true
		}
	}
	return false
}
