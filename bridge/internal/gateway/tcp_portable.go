//go:build !linux || portable

package gateway

import (
	"net"
	"syscall"
)

// limitSilence does nothing on this system. Keepalives end a dead connection that is idle, and the
// system's retransmission limit ends one that has unacknowledged data.
func limitSilence(syscall.RawConn) error { return nil }

// askKernel returns 0, because this system does not report how many bytes are in flight.
func askKernel(net.Conn, uint64) (n int, isFull bool) { return 0, false }
