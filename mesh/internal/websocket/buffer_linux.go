package websocket

import (
	"net"

	"golang.org/x/sys/unix"
)

// maxUnsent limits the bytes that wait unsent in the kernel's TCP buffer. On a slow link, further
// datagrams then wait in link.queue, where they can still be dropped.
const maxUnsent = 2048

// limitUnsent applies maxUnsent to a connection. If that fails, only sendBuffer limits the buffer.
func limitUnsent(conn *net.TCPConn) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent)
		})
	}
}
