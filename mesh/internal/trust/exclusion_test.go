package trust_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/trust"
	"github.com/serialspan/serialspan/mesh/internal/trust/removal"
)

func (n *node) rotateAndWait(t *testing.T, options trust.RotateOptions) {
	t.Helper()
	if _, err := n.Rotator.Rotate(options); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Minute)
}

func (n *node) mustRemove(t *testing.T, host *node) {
	t.Helper()
	if _, err := n.Remove(host.id, "host"); err != nil {
		t.Fatal(err)
	}
	time.Sleep(10 * time.Second)
}

// The remover has stored a removal without a key number, as 0.11.0 signs them. The host is still in use on the shed.
func TestOldRemovalCutsOffNobodyUntilItIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		shed, working, gone := c.start(nil), c.start(nil), c.start(nil)
		remover := c.start(func(n *node) {
			old, err := removal.Sign(identity.FromSeed([32]byte{4}), c.secret.Cluster, working.id, "working")
			if err != nil {
				t.Fatal(err)
			}
			n.files.all[trust.RemovalsFile] = fmt.Sprintf("%x\n", old.Wire())
		})

		remover.mustRemove(t, gone)
		remover.rotateAndWait(t, trust.RotateOptions{ForRemoval: true})
		if !shed.IsRemoved(gone.id) || shed.IsRemoved(working.id) || working.Secret() != shed.Secret() {
			t.Fatalf("shed has the removals %+v, and the working host key %d; want only the new removal applied, and key 2",
				shed.Removals(), working.Secret().KeyNumber)
		}

		remover.mustRemove(t, working)
		if !shed.IsRemoved(working.id) {
			t.Errorf("after the repetition, shed has the removals %+v, want both applied", shed.Removals())
		}
	})
}

// A newcomer gets the first secret with a statement of the member that passes it on, which has not rotated.
func TestPassingASecretOnExcludesNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		rotator, passer, host := c.start(nil), c.start(nil), c.start(nil)
		rotator.rotateAndWait(t, trust.RotateOptions{})
		passer.mustRemove(t, host)
		newcomer := c.start(func(n *node) { n.secret = rotator.Secret() })
		if err := newcomer.Compare(t.Context(), passer.id); err != nil || len(newcomer.Removals()) != 1 || newcomer.IsRemoved(host.id) {
			t.Errorf("the newcomer has the removals %+v (%v), want one that it does not apply", newcomer.Removals(), err)
		}
	})
}

func TestSecretOfAnExcludedHostIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		remover, shed, late, stolen := c.start(nil), c.start(nil), c.start(nil), c.start(nil)
		late.away.Store(true)
		remover.mustRemove(t, stolen)
		remover.rotateAndWait(t, trust.RotateOptions{ForRemoval: true})

		remover.away.Store(true)
		shed.away.Store(true)
		late.away.Store(false)
		for range 2 {
			stolen.rotateAndWait(t, trust.RotateOptions{})
		}
		shed.away.Store(false)
		if err := shed.Compare(t.Context(), late.id); err != nil || shed.Secret() != remover.Secret() || !late.IsRemoved(stolen.id) {
			t.Fatalf("shed uses key %d, and the late host has the removals %+v (%v); want key 2 and the removal applied",
				shed.Secret().KeyNumber, late.Removals(), err)
		}
		want := fmt.Sprintf("run on %s: serialspan nodes remove %s", late.id.Short(), stolen.id)
		if d := shed.Keys().Diagnosis; len(d) != 1 || d[0].Next != want || late.Exclusions.IsRotatedOut(stolen.id) {
			t.Errorf("shed reports %+v, want the advice %q, and a removal there that rotates", d, want)
		}
	})
}

func TestRemovalsSecretIsWithdrawnIfTheMembersRefuseIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.start(func(n *node) { n.admins = []identity.NodeID{n.id} })
		remover := c.start(nil)
		remover.rotateAndWait(t, trust.RotateOptions{ForRemoval: true})
		if k := remover.Keys(); k.Number != 1 || k.Next != 0 || k.Rotation.Phase != trust.PhaseNone {
			t.Errorf("the keys are %+v, want only key 1 and no rotation", k)
		}
	})
}
