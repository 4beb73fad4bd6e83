package compat

import (
	"testing"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
)

// In a cluster of 0.11.0 without admins, the host third rotates the secret, and then removes the desk, which stays in
// use on the shed. Neither the upgrade nor a later removal cuts the desk off. The shed is upgraded last, and admits
// the removed laptop until then.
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
	restartWith := func(a *lab.Agent, program string) {
		a.Stop()
		a.Program = program
		a.Start()
	}

	third.MustRun("secret", "rotate")
	clusters.WaitKey(t, b, 2, "shed", "desk", "laptop")
	desk.MustRun("ping", "shed", "--count", "1")
	third.MustRun("nodes", "remove", "desk", "--yes")
	observe.WaitProblemCode(t, shed, problem.RemovalIgnored, "desk")

	restartWith(third, now)
	observe.WaitMembers(t, third, 3)
	third.MustRun("nodes", "remove", "laptop", "--yes")
	clusters.WaitKey(t, b, 3, "shed")
	observe.WaitProblemCode(t, third, problem.RemovalIncomplete, "admitted on shed")
	if _, err := third.Run("secret", "rotate"); err == nil {
		t.Error("secret rotate has succeeded while the shed admits the laptop, want a refusal")
	}

	restartWith(shed, now)
	restartWith(desk, now)
	observe.WaitMembers(t, shed, 3)
	desk.MustRun("ping", "shed", "--count", "1")
	if out, err := shed.Run("ping", "laptop", "--count", "1"); err == nil {
		t.Errorf("the shed reaches the laptop: %s", out)
	}
	observe.WantKey(t, b.Secret("laptop"), 2)

	restartWith(third, before)
	observe.WaitMembers(t, third, 2)
}
