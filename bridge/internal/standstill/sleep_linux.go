//go:build !portable

package standstill

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// bootTime reads CLOCK_BOOTTIME. It returns 0 if that fails, and then no sleep is noticed. Unlike
// unix.ClockGettime, a raw system call does not wake the runtime's monitor thread.
func bootTime() time.Duration {
	var t unix.Timespec
	_, _, _ = unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&t)), 0)
	return time.Duration(t.Nano())
}
