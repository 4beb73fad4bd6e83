//go:build !portable

package standstill

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// bootTime reads CLOCK_BOOTTIME. If that fails, it returns 0, and suspends are not detected. It uses a
// raw system call, because unix.ClockGettime would wake the runtime's monitor thread.
func bootTime() time.Duration {
	var t unix.Timespec
	_, _, _ = unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&t)), 0)
	return time.Duration(t.Nano())
}
