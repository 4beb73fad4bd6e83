package vm

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/vm"
)

// TestKubeSpanDevice reads a kernel WireGuard interface configured like Talos's. It runs in a VM, because the
// host's kernel may lack WireGuard.
func TestKubeSpanDevice(t *testing.T) {
	t.Parallel()
	program := lab.Built(t, "kubespan.test", func(path string) *exec.Cmd { return lab.Go(t, "test", "-vet=off", "-c", "-o", path, "./mesh/kubespan") })
	v := vm.Start(t, vm.Config{
		Files:    map[string]string{"/bin/kubespan.test": program},
		Modules:  []string{"wireguard", "veth", "tun"},
		Programs: []string{"ip"},
	})
	v.MustRun("/bin/ip", "link", "set", "lo", "up")
	out, err := v.Run("/bin/kubespan.test", "-test.v", "-test.run", "TestKernelWireGuard", "-test.timeout", "60s", "-kernel")
	if err != nil || !strings.Contains(out, "--- PASS: TestKernelWireGuard") {
		t.Errorf("TestKernelWireGuard did not pass in the guest: %v\n%s", err, out)
	}
}
