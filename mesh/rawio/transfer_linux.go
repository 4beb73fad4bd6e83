//go:build !race

package rawio

import (
	"syscall"
	"unsafe"
)

// transfer makes one read or write system call. b must not be empty.
func transfer(trap, fd uintptr, b []byte) (int, syscall.Errno) {
	n, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
	return int(n), errno
}
