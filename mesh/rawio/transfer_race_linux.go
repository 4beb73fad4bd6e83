//go:build race

package rawio

import "syscall"

// transfer makes one read or write system call. This version uses package syscall, whose functions tell
// the race detector that they access b, and that a write happens before the matching read. A raw system
// call does not do that.
func transfer(trap, fd uintptr, b []byte) (int, syscall.Errno) {
	call := syscall.Read
	if trap == syscall.SYS_WRITE {
		call = syscall.Write
	}
	n, err := call(int(fd), b)
	errno, _ := err.(syscall.Errno) //nolint:errorlint // they return it unwrapped
	return n, errno
}
