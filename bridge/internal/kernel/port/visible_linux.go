//go:build !portable

package port

import (
	"os"

	"golang.org/x/sys/unix"
)

// hostPIDNamespace is the inode of the first PID namespace, PROC_PID_INIT_INO in the kernel's proc_ns.h.
const hostPIDNamespace = 0xeffffffc

// WhyUsersUnseen returns why Look can miss a program that has a port open; "" if it sees all of them.
func WhyUsersUnseen() string {
	var namespace unix.Stat_t
	switch {
	case unix.Stat("/proc/self/ns/pid", &namespace) == nil && namespace.Ino != hostPIDNamespace:
		return "SerialSpan is running in a container and cannot see the host's programs"
	case os.Geteuid() != 0:
		return "SerialSpan is not running as root, so it can only detect programs that lock their port"
	case !mayTrace():
		return "SerialSpan lacks the SYS_PTRACE capability, so it can only detect programs that lock their port"
	}
	return ""
}

// mayTrace reports whether this thread has CAP_SYS_PTRACE. Without it, root may not read the descriptors of
// another user's process, or of one with more capabilities. Docker drops it by default.
func mayTrace() bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err == nil && sets[0].Effective&(1<<unix.CAP_SYS_PTRACE) != 0
}
