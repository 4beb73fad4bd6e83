package system

import (
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/registry"
)

// Admin is the term that messages use for the user who has all rights.
const Admin = "an elevated administrator"

// These are network errors for use with errors.Is. Winsock does not use the numbers in package syscall.
const (
	AddressInUse       = windows.WSAEADDRINUSE
	AlreadyJoined      = windows.WSAEADDRNOTAVAIL // the socket has already joined the multicast group
	ConnectionRefused  = windows.WSAECONNREFUSED
	ConnectionReset    = windows.WSAECONNRESET
	HostDown           = windows.WSAEHOSTDOWN
	HostUnreachable    = windows.WSAEHOSTUNREACH
	NetworkUnreachable = windows.WSAENETUNREACH
	NoSuchFamily       = windows.WSAEAFNOSUPPORT
	TimedOut           = windows.WSAETIMEDOUT
)

const (
	// ServiceName is the name of the agent's Windows service.
	ServiceName = "serialspan"
	// ServiceKey is the service's registry key below HKEY_LOCAL_MACHINE. Only administrators can change
	// it.
	ServiceKey = `SYSTEM\CurrentControlSet\Services\` + ServiceName
	// InstallerValue is the registry value in ServiceKey that holds the SID of the user who installed
	// the service.
	InstallerValue = "InstalledBy"
)

// ConfigDir returns the configuration folder of the system-wide agent.
func ConfigDir() string { return knownDir(windows.FOLDERID_ProgramData, `C:\ProgramData`) }

// StateDir returns the state directory of the system-wide agent.
func StateDir() string { return filepath.Join(ConfigDir(), "state") }

// ProgramDir returns the folder that contains the service's executable.
func ProgramDir() string { return knownDir(windows.FOLDERID_ProgramFiles, `C:\Program Files`) }

// LogFile returns the path of the service's log.
func LogFile() string { return filepath.Join(ConfigDir(), "serialspan.log") }

// UserConfigDir returns the configuration folder of an agent that runs as this user.
func UserConfigDir() string { return knownDir(windows.FOLDERID_LocalAppData, os.TempDir()) }

// UserStateDir returns the state directory of an agent that runs as this user.
func UserStateDir() string { return filepath.Join(UserConfigDir(), "state") }

// knownDir returns the SerialSpan folder inside one of Windows's known folders. usual is the fallback
// if the lookup fails. knownDir does not read environment variables, because an elevated process
// inherits them from its unprivileged user.
func knownDir(id *windows.KNOWNFOLDERID, usual string) string {
	dir, err := windows.KnownFolderPath(id, windows.KF_FLAG_DONT_VERIFY)
	if err != nil {
		dir = usual
	}
	return filepath.Join(dir, "SerialSpan")
}

// MachineID returns the ID of this installation of Windows; "" if it cannot be read.
func MachineID() string { return machineValue(`SOFTWARE\Microsoft\Cryptography`, "MachineGuid") }

// HasOnlyVolatileMachineID returns false, because this system keeps its ID across boots.
func HasOnlyVolatileMachineID() bool { return false }

// Installer returns the SID of the user who has installed the service; "" if it is not installed.
func Installer() string { return machineValue(ServiceKey, InstallerValue) }

// machineValue returns a string value from the registry below HKEY_LOCAL_MACHINE, or "" after an error.
func machineValue(path, name string) string {
	key, err := registry.OpenKey(registry.LOCAL_MACHINE, path, registry.QUERY_VALUE|registry.WOW64_64KEY)
	if err != nil {
		return ""
	}
	defer key.Close()
	text, _, _ := key.GetStringValue(name)
	return text
}

// CPUTime returns the user and kernel CPU time that this process has used.
func CPUTime() time.Duration {
	var made, ended, kernel, user windows.Filetime
	if windows.GetProcessTimes(windows.CurrentProcess(), &made, &ended, &kernel, &user) != nil {
		return 0
	}
	ticks := func(t windows.Filetime) int64 { return int64(t.HighDateTime)<<32 | int64(t.LowDateTime) }
	return time.Duration(ticks(kernel)+ticks(user)) * 100 * time.Nanosecond
}

// SinceBoot returns the time since the host started. It is the same in all processes.
func SinceBoot() time.Duration { return windows.DurationSinceBoot() }
