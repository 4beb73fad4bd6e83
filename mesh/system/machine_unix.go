//go:build unix && !darwin

package system

import (
	"os"
	"runtime"
	"strings"
)

const (
	machineIDFile = "/etc/machine-id"
	dbusIDFile    = "/var/lib/dbus/machine-id"
)

// MachineID returns the ID of this installation, as in machine-id(5); "" if there is none. It ignores the ID of
// D-Bus if that is on tmpfs, because D-Bus then creates a new one at each boot. /etc/machine-id always counts:
// Talos, for example, keeps a stable ID there in memory.
func MachineID() string {
	if runtime.GOOS == "freebsd" {
		return readMachineID("/etc/hostid")
	}
	if id := readMachineID(machineIDFile); id != "" {
		return id
	}
	if IsOnTmpfs(dbusIDFile) {
		return ""
	}
	return readMachineID(dbusIDFile)
}

// HasOnlyVolatileMachineID reports whether this host's only ID is one that MachineID ignores.
func HasOnlyVolatileMachineID() bool {
	return MachineID() == "" && IsOnTmpfs(dbusIDFile) && readMachineID(dbusIDFile) != ""
}

// readMachineID returns the ID in a file; "" if there is none.
func readMachineID(path string) string {
	data, err := os.ReadFile(path)
	id := strings.TrimSpace(string(data))
	if err != nil || id == "uninitialized" {
		return ""
	}
	return id
}
