//go:build !portable

package gateway

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// limitSilence makes the kernel end a TCP connection whose bytes stay unacknowledged for deadAfter.
func limitSilence(socket syscall.RawConn) error {
	return socket.Control(func(fd uintptr) { // the option fails on a UNIX socket, which is harmless
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(deadAfter.Milliseconds()))
	})
}

// askKernel implements unacknowledged for a real socket. It returns 0 unless conn is a TCP connection.
func askKernel(conn net.Conn, sent uint64) (n int, isFull bool) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return 0, false
	}
	if socket, err := tcp.SyscallConn(); err == nil {
		_ = socket.Control(func(fd uintptr) { // fails only after Close
			// The kernel counts the SYN as one byte. So 0 means that this kernel does not provide the
			// count.
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil && info.Bytes_acked > 0 {
				n = int(sent - min(sent, info.Bytes_acked-1))
				isFull = info.Unacked == 0 && info.Snd_wnd < info.Snd_mss
			}
		})
	}
	return n, isFull
}
