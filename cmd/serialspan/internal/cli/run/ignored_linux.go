//go:build !portable

package run

import (
	"os"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ignored are the signals that this process inherited as ignored, as under nohup. The first
// signal.Notify would hide that.
var ignored = ignoredSignals()

// ignoredSignals returns those that can be known. The Go runtime replaces the action of all others before
// any code runs, and does not tell the earlier one. SIGPIPE is among them, so it counts as ignored in a
// service of systemd, whose default that is (IgnoreSIGPIPE in systemd.exec(5)).
func ignoredSignals() (all []os.Signal) {
	for _, s := range []unix.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGTSTP, unix.SIGTTIN, unix.SIGTTOU} {
		const ignore = 1      // SIG_IGN
		var action [8]uintptr // struct sigaction, which begins with the handler
		_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(s), 0, uintptr(unsafe.Pointer(&action)), sigsetSize, 0, 0)
		if action[0] == ignore {
			all = append(all, s)
		}
	}
	if os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid()) {
		all = append(all, unix.SIGPIPE)
	}
	return all
}
