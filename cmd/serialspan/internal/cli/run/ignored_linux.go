//go:build !portable

package run

import (
	"os"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ignored are the signals that this process inherited as ignored, for example under nohup. They must be read
// before the first signal.Notify, which would overwrite that state.
var ignored = ignoredSignals()

// ignoredSignals returns the inherited ignored signals, as far as they can be detected. For all other signals,
// the Go runtime replaces the action before any of our code runs, and does not reveal the earlier one. SIGPIPE
// is one of those. It is assumed to be ignored in a systemd service, because that is systemd's default (see
// IgnoreSIGPIPE in systemd.exec(5)).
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
