//go:build !linux

package rawio

import "net"

// Conn returns c unchanged. The faster implementation exists only on Linux.
func Conn(c net.Conn) net.Conn { return c }
