package compat

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// In a cluster of 0.11.0 without admins, the host third rotates the secret, and then removes the desk, which stays in
// use on the shed. All hosts are upgraded at once. Neither that nor a later removal cuts the desk off.
func TestRemovalsAcrossAnUpgrade(t *testing.T) {
	t.Parallel()
	before, now := lab.ProgramOf(t, releases.V0110), lab.Program(t)
	b := &clusters.Membership{
		T: t, Network: lab.NewNetwork(t, "third", "shed", "desk", "laptop"), Dir: t.TempDir(),
		Programs: map[string]string{"third": before, "shed": before, "desk": before, "laptop": before},
	}
	secret := lab.NewSecretBy(t, before)
	third, shed, desk, laptop := b.Start("third", secret, nil), b.Start("shed", secret, nil), b.Start("desk", secret, nil), b.Start("laptop", secret, nil)
	for _, a := range []*lab.Agent{third, shed, desk, laptop} {
		observe.WaitMembers(t, a, 4)
	}

	third.MustRun("secret", "rotate")
	clusters.WaitKey(t, b, 2, "shed", "desk", "laptop")
	desk.MustRun("ping", "shed", "--count", "1")
	third.MustRun("nodes", "remove", "desk", "--yes")
	observe.WaitProblemCode(t, shed, problem.RemovalIgnored, "desk")

	all := []*lab.Agent{third, shed, desk, laptop}
	for _, a := range all {
		a.Stop()
	}
	for _, a := range all {
		a.Program = now
		a.Start()
	}
	observe.WaitMembers(t, third, 3)
	observe.WaitMembers(t, shed, 4)
	if out, err := third.Run("secret", "rotate"); err == nil || !strings.Contains(out+err.Error(), "desk has not been removed on") {
		t.Errorf("secret rotate: got %q, %v; want a refusal, because the others admit the desk", out, err)
	}

	third.MustRun("nodes", "remove", "laptop", "--yes")
	clusters.WaitKey(t, b, 3, "shed")
	observe.WaitMembers(t, shed, 3)
	desk.MustRun("ping", "shed", "--count", "1")
	wait.Until(t, "the shed to close its connection to the laptop", func() bool { // that follows the change of its members
		_, err := shed.Run("ping", "laptop", "--count", "1")
		return err != nil
	})
	observe.WantKey(t, b.Secret("laptop"), 2)
}
