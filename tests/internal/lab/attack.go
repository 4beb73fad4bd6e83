package lab

import (
	"errors"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/wait"
)

// Attack starts the ../hostile program on host, or locally if host is nil. It joins the cluster through target and
// runs the named attack, with args as extra flags. The attack runs in the background, and AttackOver waits for it.
// The member stays in the cluster until the test ends.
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

// AttackOver waits until the attacker has finished sending.
func AttackOver(tb testing.TB, attacker *Process) {
	tb.Helper()
	wait.For(tb, "the attack to be over", func() error {
		if !strings.Contains(attacker.Output(), "attack over") {
			return errors.New("it goes on")
		}
		return nil
	})
}
