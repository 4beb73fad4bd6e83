//go:build !linux

package client

import "net"

// shortSocketPath returns path unchanged, because only Linux has /proc/self/fd to shorten it.
func shortSocketPath(path string) (short string, done func(), err error) {
	return path, func() {}, nil
}

// quickConn returns conn unchanged, because package rawio supports only Linux.
func quickConn(conn net.Conn) net.Conn { return conn }
