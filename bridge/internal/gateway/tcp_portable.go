//go:build !linux || portable

package gateway

import (
	"net"
	"syscall"
)

// limitSilence does nothing. Keepalives end an idle connection, and the system's limit of
// retransmissions ends a busy one.
func limitSilence(syscall.RawConn) error { return nil }

// askKernel returns 0: the system does not say how many bytes are on their way.
func askKernel(net.Conn, uint64) (n int, isFull bool) { return 0, false }
