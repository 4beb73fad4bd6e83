//go:build !linux || portable

package gateway

import (
	"net"
	"syscall"
	"time"
)

// limitSilence does nothing on this system. Keepalives end a dead connection that is idle, and the
// system's retransmission limit ends one that has unacknowledged data.
func limitSilence(syscall.RawConn) error { return nil }

// setTimeout does nothing, like limitSilence.
func setTimeout(net.Conn, time.Duration) {}

// setMaxBackoff does nothing, like limitSilence.
func setMaxBackoff(net.Conn, time.Duration) {}

// lacksMaxBackoff returns false, because no connection is kept on this system.
func lacksMaxBackoff(net.Conn) bool { return false }

// askKernel returns false, because this system does not report how many bytes are in flight.
func askKernel(net.Conn) (tcpInfo, bool) { return tcpInfo{}, false }
