// Package readable asks the kernel whether a read of a socket would block.
package readable

import "syscall"

// Now reports whether a connection has bytes or an end of file to read, or a listener has a client to accept. It
// returns false if the socket is closed, or does not implement syscall.Conn.
func Now(socket any) (is bool) {
	conn, ok := socket.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}

	_ = raw.Control(func(fd uintptr) { is = Descriptor(fd) })
	return is
}
