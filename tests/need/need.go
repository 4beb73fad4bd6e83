// Package need skips a test if the host lacks something that the test needs. With
// SERIALSPAN_TEST_REQUIRE=1, as in CI, the test fails instead.
package need

import (
	"net"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

const requireVariable = "SERIALSPAN_TEST_REQUIRE"

// Skip skips the test, or fails it in CI. The reason should say what would make the test run.
func Skip(tb testing.TB, reason string) {
	tb.Helper()
	if os.Getenv(requireVariable) == "1" {
		tb.Fatalf("would be skipped, which %s=1 forbids: %s", requireVariable, reason)
	}
	tb.Skip(reason)
}

// Programs skips the test if one of the programs is not installed.
func Programs(tb testing.TB, programs ...string) {
	tb.Helper()
	var missing []string
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			missing = append(missing, p)
		}
	}
	if len(missing) > 0 {
		Skip(tb, "needs "+strings.Join(missing, ", ")+": as root on Debian, tests/with-tools provides it")
	}
}

// IPv6 skips the test if the host lacks the address ::1.
func IPv6(tb testing.TB) {
	tb.Helper()
	socket, err := net.ListenPacket("udp6", "[::1]:0")
	if err != nil {
		Skip(tb, "needs IPv6 on the loopback interface: "+err.Error())
	}
	_ = socket.Close()
}

// NetAdmin skips the test without CAP_NET_ADMIN, which root in a container usually lacks.
func NetAdmin(tb testing.TB) {
	tb.Helper()
	capability(tb, "CAP_NET_ADMIN", 12)
}

// SysAdmin skips the test without CAP_SYS_ADMIN, which root in a container usually lacks.
func SysAdmin(tb testing.TB) {
	tb.Helper()
	capability(tb, "CAP_SYS_ADMIN", 21)
}

// initialUserNamespace identifies the root user namespace, by the kernel's PROC_USER_INIT_INO. Capabilities in any
// other user namespace, such as that of a rootless container, do not apply to ttys or to the host's network.
const initialUserNamespace = "user:[4026531837]"

var effectiveSet = regexp.MustCompile(`CapEff:\s*(\w+)`)

// capability skips the test unless the current thread has the capability. name and number are from
// linux/capability.h.
func capability(tb testing.TB, name string, number int) {
	tb.Helper()
	if namespace, err := os.Readlink("/proc/self/ns/user"); err == nil && namespace != initialUserNamespace {
		Skip(tb, "needs "+name+" outside a user namespace")
	}
	// Capabilities belong to a thread, and an earlier test may have dropped those of the main thread.
	status, _ := os.ReadFile("/proc/thread-self/status") // no capabilities on other systems
	var effective uint64
	if match := effectiveSet.FindSubmatch(status); match != nil {
		effective, _ = strconv.ParseUint(string(match[1]), 16, 64)
	}
	if effective&(1<<number) == 0 {
		Skip(tb, "needs "+name+": run it as root, and with --privileged in a container")
	}
}
