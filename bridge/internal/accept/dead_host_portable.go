//go:build !linux || portable

package accept

import "net"

// isHostDead always returns false on these systems. If the client's host dies, keepalives end an idle
// connection, and the system's retransmission limit ends a busy one.
func isHostDead(net.Conn) bool { return false }
