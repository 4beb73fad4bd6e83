package observe

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/wait"
)

// AwaitPrinted waits until the result of text contains want. That can be slow: a hang-up alone takes 30 s.
func AwaitPrinted(t *testing.T, what string, text func() string, want string) {
	t.Helper()
	wait.For(t, what, wait.Every(500*time.Millisecond, func() error {
		if have := text(); !strings.Contains(have, want) {
			return fmt.Errorf("%q is not in:\n%s", want, have)
		}
		return nil
	}))
}

// Invitation matches the invitation that "serialspan invite" prints.
var Invitation = regexp.MustCompile(`ssi1[a-z0-9]+`)

// DemoByTCP is what `serialspan demo --once` prints on every system.
const DemoByTCP = "round trip through the TCP port: PING answered 50 times"

// OnlyIn returns the lines of a that are not in b.
func OnlyIn(a, b string) string {
	lines := slices.Collect(strings.Lines(a))
	return strings.Join(slices.DeleteFunc(lines, func(l string) bool { return strings.Contains(b, l) }), "")
}
