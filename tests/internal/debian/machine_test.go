package debian_test

import (
	"os"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/debian"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/scope"
)

func TestMain(m *testing.M) {
	scope.Restrict(scope.None)
	m.Run()
}

func TestMachine(t *testing.T) {
	m := debian.Start(t, lab.NewNetwork(t, "one").Host("one"), map[string]string{"/dev/nothing": "/dev/null"})
	if out := m.MustRun("cat", "/proc/1/comm", "/dev/nothing"); out != "systemd\n" {
		t.Errorf("process 1 is %q, want systemd", out)
	}
	if out := m.MustRun("ip", "-brief", "address", "show", "eth0"); !strings.Contains(out, "10.91.1.2/24") {
		t.Errorf("eth0 has the addresses %q, want 10.91.1.2/24", out)
	}
	if out, err := m.Run("sysctl", "-w", "kernel.core_pattern=core"); err == nil {
		t.Errorf("sysctl -w succeeded inside the machine, want an error: %s", out)
	}
	m.Copy("/etc/hostname", "/root/name")
	if _, err := os.Stat(m.Path("/root/name")); err != nil {
		t.Error(err)
	}
}
