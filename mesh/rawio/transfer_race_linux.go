//go:build race

package rawio

import "syscall"

// transfer is one read or write of b. The functions of package syscall tell the race detector
// that they use b, and that a write happens before the read of its bytes. A raw call does not.
func transfer(trap, fd uintptr, b []byte) (int, syscall.Errno) {
	call := syscall.Read
	if trap == syscall.SYS_WRITE {
		call = syscall.Write
	}
	n, err := call(int(fd), b)
	errno, _ := err.(syscall.Errno) //nolint:errorlint // they return it unwrapped
	return n, errno
}
