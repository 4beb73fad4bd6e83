//go:build !portable

package accept

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// deadAfter is how long a client's host may fail to acknowledge data before it counts as dead.
const deadAfter = 25 * time.Second

// isHostDead reports whether the client's host has sent no ACK for deadAfter, although data or zero window
// probes are waiting for one.
func isHostDead(conn net.Conn) bool {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}

	var info *unix.TCPInfo
	closed := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	if closed != nil || err != nil { // the connection is already closed, or is a UNIX socket
		return false
	}
	silent := time.Duration(info.Last_ack_recv) * time.Millisecond
	return silent > deadAfter && (info.Unacked > 0 || info.Probes > 1)
}
