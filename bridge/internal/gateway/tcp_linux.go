//go:build !portable

package gateway

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// limitSilence makes the kernel end a TCP connection whose bytes stay unacknowledged for deadAfter, and keep trying
// until then.
func limitSilence(socket syscall.RawConn) error {
	return socket.Control(func(fd uintptr) {
		setMillis(fd, unix.TCP_USER_TIMEOUT, deadAfter)
		setMillis(fd, unix.TCP_RTO_MAX_MS, maxRetransmitPause)
	})
}

// setMillis sets a TCP option. That fails harmlessly on a UNIX socket, and for TCP_RTO_MAX_MS before Linux 6.15.
func setMillis(fd uintptr, option int, d time.Duration) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, option, int(d.Milliseconds()))
}

// setTimeout replaces the time that limitSilence has set. With 0, only the kernel's own retry limits apply.
func setTimeout(conn net.Conn, d time.Duration) {
	controlTCP(conn, func(fd uintptr) { setMillis(fd, unix.TCP_USER_TIMEOUT, d) })
}

// setMaxBackoff replaces the longest pause between retransmissions or probes that limitSilence has set.
func setMaxBackoff(conn net.Conn, d time.Duration) {
	controlTCP(conn, func(fd uintptr) { setMillis(fd, unix.TCP_RTO_MAX_MS, d) })
}

// askKernel implements stateOf for a real socket. It returns the zero value unless conn is a TCP connection.
func askKernel(conn net.Conn, sent uint64) (state socketState) {
	controlTCP(conn, func(fd uintptr) {
		// The kernel counts the SYN as one byte. So 0 means that this kernel does not provide the count.
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil || info.Bytes_acked == 0 {
			return
		}
		state = socketState{
			unacked:      int(sent - min(sent, info.Bytes_acked-1)),
			isFull:       info.Unacked == 0 && info.Snd_wnd < info.Snd_mss,
			isInFlight:   info.Unacked > 0,
			isProbing:    info.Probes > 0,
			silence:      time.Duration(min(info.Last_ack_recv, info.Last_data_recv)) * time.Millisecond,
			knowsSilence: true,
		}
	})
	return state
}

// controlTCP calls f with the descriptor of conn, if that is an open TCP connection.
func controlTCP(conn net.Conn, f func(fd uintptr)) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	if socket, err := tcp.SyscallConn(); err == nil {
		_ = socket.Control(f) // fails only after Close
	}
}
