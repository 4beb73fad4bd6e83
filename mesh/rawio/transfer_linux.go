//go:build !race

package rawio

import (
	"syscall"
	"unsafe"
)

// transfer is one read or write of b, which is not empty.
func transfer(trap, fd uintptr, b []byte) (int, syscall.Errno) {
	n, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
	return int(n), errno
}
