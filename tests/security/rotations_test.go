package security

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// lastWithTwoOldKeys is the last release that accepts only two old keys. It also passes new secrets to removed
// hosts if it ignored their removal.
const lastWithTwoOldKeys = releases.V060

// TestNineRotationsWithOlderSites rotates the secret nine times with two sites on 0.6.0. edge stays online, while
// cabin misses eight rotations and must still catch up. The cluster must then keep working after the other hosts
// are downgraded to 0.6.0.
func TestNineRotationsWithOlderSites(t *testing.T) {
	t.Parallel()
	network, before := lab.NewNetwork(t, "third", "edge", "cabin", "consumer"), lab.ProgramOf(t, lastWithTwoOldKeys)
	b := &clusters.Membership{T: t, Network: network, Dir: t.TempDir(), Programs: map[string]string{"edge": before, "cabin": before}}
	secret, device := lab.NewSecret(t), lab.NewTTY(t)
	hub := clusters.StartAdminHub(t, b, secret)
	edge := b.Start("edge", secret, lab.Settings{"devices": lab.Device("garage-stick", device.Path)})
	cabin, consumer := b.Start("cabin", secret, nil), b.Start("consumer", secret, nil)
	observe.WaitMembers(t, hub, 4)
	consumer.WaitDevice("garage-stick")
	link := filepath.Join(consumer.Dir, "stick")
	consumer.MustRun("attach", "garage-stick", "--pty", link)
	app := traffic.OpenAttached(t, consumer, link)

	hub.MustRun("secret", "rotate")
	clusters.WaitKey(t, b, 2, "cabin")
	cabin.Stop()
	observe.WaitMembers(t, hub, 3)
	for number := uint32(3); number <= 10; number++ {
		hub.MustRun("secret", "rotate")
		clusters.WaitKey(t, b, number, "edge", "consumer")
		lab.Exchange(t, app, device, 4<<10)
	}

	cabin.Start()
	clusters.WaitKey(t, b, 10, "cabin")
	observe.WaitMembers(t, hub, 4)
	_ = app.Close()

	for _, a := range []*lab.Agent{hub, consumer} {
		a.Stop()
		a.Program = before
		a.Start()
		a.WaitControl()
	}
	observe.WaitMembers(t, hub, 4)
	consumer.WaitDevice("garage-stick")
	lab.Exchange(t, traffic.OpenAttached(t, consumer, link), device, 4<<10)

	hub.MustRun("secret", "rotate")
	clusters.WaitKey(t, b, 11, "third", "edge", "cabin", "consumer")
	for _, a := range []*lab.Agent{hub, edge, cabin, consumer} {
		wait.For(t, a.Name+" to have keys 9 to 11, and no problem", func() error {
			status, err := a.Client().Status(t.Context())
			if err == nil && (status.Key.Oldest != 9 || len(status.Problems) > 0) {
				err = fmt.Errorf("its oldest key is %d, and it reports %q", status.Key.Oldest, status.Problems)
			}
			return err
		})
	}
}

// TestRotationWithOlderMemberWithoutAdmins checks that a rotation is refused while a 0.6.0 member ignores a
// removal, and succeeds once that member has the suggested admins setting.
func TestRotationWithOlderMemberWithoutAdmins(t *testing.T) {
	t.Parallel()
	network, before := lab.NewNetwork(t, "third", "barn", "laptop"), lab.ProgramOf(t, lastWithTwoOldKeys)
	b := &clusters.Membership{T: t, Network: network, Dir: t.TempDir(), Programs: map[string]string{"laptop": before}}
	secret := lab.NewSecret(t)
	hub := clusters.StartAdminHub(t, b, secret)
	admins := b.Admins
	b.Start("barn", secret, nil)
	b.Admins = nil
	laptop := b.Start("laptop", secret, nil)
	observe.WaitMembers(t, hub, 3)

	hub.MustRun("nodes", "remove", "barn", "--yes")
	_, err := hub.Run("secret", "rotate")
	for _, want := range []string{"the removal of barn is ignored on laptop", "0.6.0", "admins: [" + admins[0] + "]", "--force"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("secret rotate: %v, want a refusal with %q", err, want)
		}
	}
	observe.WaitProblem(t, hub, "the removal of barn is ignored on laptop")

	laptop.Stop()
	observe.WaitMembers(t, hub, 1)
	b.Admins = admins
	b.Start("laptop", secret, nil)
	observe.WaitMembers(t, hub, 2)
	hub.MustRun("secret", "rotate")
	clusters.WaitKey(t, b, 2, "laptop")
	observe.WantKey(t, b.Secret("barn"), 1)
	if out := hub.MustRun("status"); strings.Contains(out, "is ignored") {
		t.Errorf("status still reports the ignored removal:\n%s", out)
	}
}
