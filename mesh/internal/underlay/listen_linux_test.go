package underlay_test

import (
	"errors"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/internal/underlay"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/tests/need"
)

// forcePorts moves the test's goroutine into a new network namespace, in which the kernel chooses ports only from
// a range such as "51820 51821".
func forcePorts(t *testing.T, ports string) {
	t.Helper()
	need.SysAdmin(t)
	need.NetAdmin(t)

	runtime.LockOSThread() // never unlocked, so the thread ends with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		need.Skip(t, "needs network namespaces: "+err.Error())
	}
	if err := os.WriteFile("/proc/sys/net/ipv4/ip_local_port_range", []byte(ports), 0); err != nil {
		need.Skip(t, "needs a writable /proc/sys: "+err.Error())
	}
}

// The kernel chooses KubeSpan's port in about half of the rounds.
func TestAnyPortIsNotKubeSpans(t *testing.T) {
	forcePorts(t, "51820 51821")
	for _, address := range []string{":0", "0.0.0.0:0", ":00"} {
		for range 40 {
			s, err := underlay.Listen(address)
			if err != nil {
				t.Fatal(err)
			}
			if got := s.LocalAddr().Port(); got != 51821 {
				t.Fatalf("Listen(%q) has port %d, want 51821", address, got)
			}

			kubeSpan, err := underlay.Listen(":51820")
			if err != nil {
				t.Fatalf("KubeSpan's port is not free after Listen(%q): %v", address, err)
			}
			kubeSpan.Close()
			s.Close()
		}
	}
}

func TestOnlyKubeSpansPortIsFree(t *testing.T) {
	forcePorts(t, "51820 51820")
	s, err := underlay.Listen(":0")
	if err == nil {
		defer s.Close()
		t.Fatalf("Listen has port %d, want an error", s.LocalAddr().Port())
	}
	if !errors.Is(err, system.AddressInUse) {
		t.Errorf("Listen failed with %v, want %v", err, system.AddressInUse)
	}
}
