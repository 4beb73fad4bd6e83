//go:build unix

package system

import (
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Admin is the term that messages use for the user who has all rights.
const Admin = "root"

// These are network errors for use with errors.Is. They are defined here because Windows does not use
// the numbers in package syscall.
const (
	AddressInUse       = syscall.EADDRINUSE
	AlreadyJoined      = syscall.EADDRINUSE // the socket has already joined the multicast group
	ConnectionRefused  = syscall.ECONNREFUSED
	ConnectionReset    = syscall.ECONNRESET
	HostDown           = syscall.EHOSTDOWN
	HostUnreachable    = syscall.EHOSTUNREACH
	NetworkUnreachable = syscall.ENETUNREACH
	NoSuchFamily       = syscall.EAFNOSUPPORT
	TimedOut           = syscall.ETIMEDOUT
)

// User returns the number of this process's user. 0 is the user with all rights.
func User() int { return os.Geteuid() }

// ConfigDir returns the configuration folder of the system-wide agent.
func ConfigDir() string { return "/etc/serialspan" }

// StateDir returns the state directory of the system-wide agent.
func StateDir() string {
	if runtime.GOOS == "linux" {
		return "/var/lib/serialspan"
	}
	return "/var/db/serialspan"
}

// UserConfigDir returns the configuration folder of an agent that runs as this user.
func UserConfigDir() string { return userDir("XDG_CONFIG_HOME", ".config") }

// UserStateDir returns the state directory of an agent that runs as this user.
func UserStateDir() string { return userDir("XDG_STATE_HOME", ".local/state") }

// userDir follows the XDG base directory specification: a relative value in
// the environment is ignored.
func userDir(variable, below string) string {
	if dir := os.Getenv(variable); filepath.IsAbs(dir) {
		return filepath.Join(dir, "serialspan")
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return filepath.Join(os.TempDir(), "serialspan")
	}
	return filepath.Join(home, below, "serialspan")
}

// CPUTime returns the user and system CPU time that this process has used.
func CPUTime() time.Duration {
	var u unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// SinceBoot returns the time since the host started. It is the same in all processes.
func SinceBoot() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // never fails (clock_gettime(2))
	return time.Duration(t.Nano())
}
