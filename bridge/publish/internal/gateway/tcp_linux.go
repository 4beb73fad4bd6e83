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

// lacksMaxBackoff reports whether conn is a TCP connection for which setMaxBackoff has no effect.
func lacksMaxBackoff(conn net.Conn) (lacks bool) {
	controlTCP(conn, func(fd uintptr) {
		lacks = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MAX_MS, int(maxRetransmitPause.Milliseconds())) != nil
	})
	return lacks
}

// askKernel returns the kernel's report about conn. ok is false unless conn is an open TCP connection.
func askKernel(conn net.Conn) (report tcpInfo, ok bool) {
	controlTCP(conn, func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return
		}

		report = tcpInfo{
			acked: info.Bytes_acked, window: info.Snd_wnd, segmentSize: info.Snd_mss, packetsInFlight: info.Unacked, probes: info.Probes,
			silence: time.Duration(min(info.Last_ack_recv, info.Last_data_recv)) * time.Millisecond,
		}
		if info.Data_segs_in > 0 {
			report.bytesIn, report.segmentsIn = info.Bytes_received, info.Data_segs_in
		}
		if report.acked == 0 {
			report.queued, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ)
		}
		ok = err == nil
	})
	return report, ok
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
