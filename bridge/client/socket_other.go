//go:build !linux

package client

import "net"

// shortSocketPath returns path: only Linux has /proc/self/fd, which would make it shorter.
func shortSocketPath(path string) (short string, done func(), err error) {
	return path, func() {}, nil
}

// quickConn returns conn: package rawio is for Linux only.
func quickConn(conn net.Conn) net.Conn { return conn }
