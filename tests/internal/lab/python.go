package lab

import (
	"os/exec"
	"testing"
)

// SystemPython is Debian's interpreter, which has Debian's pyserial and pymodbus.
const SystemPython = "/usr/bin/python3"

// PythonWithSerial returns a Python interpreter that has pyserial. Debian installs it only for /usr/bin/python3,
// which may not be first in PATH.
func PythonWithSerial(t *testing.T) string {
	t.Helper()
	for _, name := range []string{"python3", "/usr/bin/python3"} {
		if exec.Command(name, "-c", "import serial.rfc2217").Run() == nil {
			return name
		}
	}
	Skip(t, "needs pyserial: apt-get install python3-serial")
	return ""
}
