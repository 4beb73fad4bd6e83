package compat

import (
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
)

// The remover makes more secrets than 0.12.0 reads in a Hello. The shed runs 0.12.0 and follows them. So does the cabin, which
// is off meanwhile, and has to catch up. At last the remover goes back to 0.12.0.
func TestManyRemovalsBesideOlderMembers(t *testing.T) {
	t.Parallel()
	const removals = 66
	before := lab.ProgramOf(t, releases.V0120)
	b := &clusters.Membership{
		T: t, Network: lab.NewNetwork(t, "third", "shed", "cabin"), Dir: t.TempDir(),
		Programs: map[string]string{"shed": before, "cabin": before},
	}
	secret := lab.NewSecretBy(t, before)
	remover, shed, cabin := b.Start("third", secret, nil), b.Start("shed", secret, nil), b.Start("cabin", secret, nil)
	for _, a := range []*lab.Agent{remover, shed, cabin} {
		observe.WaitMembers(t, a, 3)
	}
	cabin.Stop()
	observe.WaitMembers(t, remover, 2)

	for i := range uint32(removals) {
		remover.MustRun("nodes", "remove", identity.NodeID{0xff, byte(i)}.String(), "--yes")
		clusters.WaitKey(t, b, i+2, "third", "shed")
	}
	cabin.Start()
	clusters.WaitKey(t, b, removals+1, "cabin")

	remover.Stop()
	remover.Program = before
	remover.Start()
	observe.WaitMembers(t, remover, 3)
	if status, err := remover.Client().Status(t.Context()); err != nil || status.Key.Oldest != removals+1-8 {
		t.Errorf("after going back, the remover has the keys %+v (%v), want the newest nine", status.Key, err)
	}
}
