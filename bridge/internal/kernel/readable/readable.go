// Package readable asks the kernel whether a read of a socket would block.
package readable

import "syscall"

// Now reports whether a connection has bytes or an end of file to read, or a listener has a client to accept. It
// returns false if the socket is closed, or does not implement syscall.Conn.
func Now(socket any) (is bool) {
	if raw, ok := rawConn(socket); ok {
		_ = raw.Control(func(fd uintptr) { is = Descriptor(fd) })
	}
	return is
}

// Await waits until a read of a connection would not block. It returns false if the connection is closed, has
// reached its read deadline, or does not implement syscall.Conn.
func Await(socket any) bool {
	raw, ok := rawConn(socket)
	return ok && raw.Read(Descriptor) == nil
}

func rawConn(socket any) (syscall.RawConn, bool) {
	conn, ok := socket.(syscall.Conn)
	if !ok {
		return nil, false
	}
	raw, err := conn.SyscallConn()
	return raw, err == nil
}
