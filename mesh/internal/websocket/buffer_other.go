//go:build !linux

package websocket

import "net"

// limitUnsent does nothing on this system, so only sendBuffer limits the buffer.
func limitUnsent(*net.TCPConn) {}
