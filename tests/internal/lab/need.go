package lab

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/need"
)

// Skip skips the test, or fails it if SERIALSPAN_TEST_REQUIRE is 1. The reason should explain how to make the test
// run.
func Skip(tb testing.TB, reason string) {
	tb.Helper()
	need.Skip(tb, reason)
}

// NeedRoot skips the test unless it runs as root and can create network namespaces.
func NeedRoot(tb testing.TB) {
	tb.Helper()
	if os.Geteuid() != 0 {
		Skip(tb, "needs root for network namespaces: run it with sudo")
	}
	NeedTools(tb, "ip")
	if out, err := exec.Command("unshare", "--net", "true").CombinedOutput(); err != nil {
		Skip(tb, "may not make network namespaces here: "+strings.TrimSpace(string(out)))
	}
}

// NeedTools skips the test if one of the programs is not installed.
func NeedTools(tb testing.TB, programs ...string) {
	tb.Helper()
	need.Programs(tb, programs...)
}
