package system

import (
	"os/exec"
	"strings"
)

// MachineID returns the UUID of this Mac; "" if it cannot be read.
func MachineID() string {
	out, _ := exec.Command("/usr/sbin/ioreg", "-rd1", "-c", "IOPlatformExpertDevice").Output() // empty after an error
	_, rest, _ := strings.Cut(string(out), `"IOPlatformUUID" = "`)
	id, _, _ := strings.Cut(rest, `"`)
	return id
}

// HasOnlyVolatileMachineID returns false, because this system keeps its ID across boots.
func HasOnlyVolatileMachineID() bool { return false }
