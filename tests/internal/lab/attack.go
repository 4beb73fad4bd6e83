package lab

import (
	"errors"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/wait"
)

// Attack starts a hostile member on the host (nil: where the test runs): a
// program of ../hostile that joins through the target with the secret and carries
// out one of its attacks. What the attack needs to know is in args, as flags of
// that program. It goes on beside the test, which can wait for AttackOver; the
// member stays in the cluster until the test ends.
func Attack(tb testing.TB, host *Host, secretFile string, target *Agent, attack string, args ...string) *Process {
	tb.Helper()
	program := Built(tb, "hostile", func(path string) *exec.Cmd { return Go(tb, "build", "-o", path, "./tests/internal/hostile") })
	status, err := target.Client().Status(tb.Context())
	if err != nil {
		tb.Fatalf("attack %s: %v", target.Name, err)
	}
	join := netip.MustParseAddrPort(status.Listen)
	if target.host != nil {
		join = netip.AddrPortFrom(target.host.Addr, join.Port())
	}
	args = append([]string{"-secret", secretFile, "-join", join.String(), "-target", target.Name, "-attack", attack}, args...)
	return Run(tb, host, program, args...)
}

// AttackOver waits until everything that belongs to the attack was sent.
func AttackOver(tb testing.TB, attacker *Process) {
	tb.Helper()
	wait.For(tb, "the attack to be over", func() error {
		if !strings.Contains(attacker.Output(), "attack over") {
			return errors.New("it goes on")
		}
		return nil
	})
}
