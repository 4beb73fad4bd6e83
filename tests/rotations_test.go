package tests

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// lastWithTwoOldKeys is the last release that accepts only two old keys. It also passes new secrets to removed
// hosts if it ignored their removal.
const lastWithTwoOldKeys = release060

// startAdminHub starts "third" as the hub, and makes it the admin of the hosts that start later.
func startAdminHub(t *testing.T, b *membershipFixture, secret string) *lab.Agent {
	t.Helper()
	hub := b.start("third", secret, nil)
	status, err := hub.Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	hub.Stop()
	b.admins = []string{status.ID.String()}
	return b.start("third", secret, lab.Settings{"mesh": lab.Settings{"hub": true}})
}

func waitKey(t *testing.T, b *membershipFixture, number uint32, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		wait.For(t, fmt.Sprintf("%s to have key %d", host, number), func() error {
			have, err := identity.ReadSecretFile(b.secret(host))
			if err == nil && have.KeyNumber != number {
				err = fmt.Errorf("it has key %d", have.KeyNumber)
			}
			return err
		})
	}
}

// TestNineRotationsWithOlderSites rotates the secret nine times with two sites on 0.6.0. edge stays online, while
// cabin misses eight rotations and must still catch up. The cluster must then keep working after the other hosts
// are downgraded to 0.6.0.
func TestNineRotationsWithOlderSites(t *testing.T) {
	t.Parallel()
	network, before := lab.NewNetwork(t, "third", "edge", "cabin", "consumer"), lab.ProgramOf(t, lastWithTwoOldKeys)
	b := &membershipFixture{t: t, network: network, dir: t.TempDir(), programs: map[string]string{"edge": before, "cabin": before}}
	secret, device := lab.NewSecret(t), lab.NewTTY(t)
	hub := startAdminHub(t, b, secret)
	edge := b.start("edge", secret, lab.Settings{"devices": lab.Device("garage-stick", device.Path)})
	cabin, consumer := b.start("cabin", secret, nil), b.start("consumer", secret, nil)
	waitMembers(t, hub, 4)
	consumer.WaitDevice("garage-stick")
	link := filepath.Join(consumer.Dir, "stick")
	consumer.MustRun("attach", "garage-stick", "--pty", link)
	app := openAttached(t, consumer, link)

	hub.MustRun("secret", "rotate")
	waitKey(t, b, 2, "cabin")
	cabin.Stop()
	waitMembers(t, hub, 3)
	for number := uint32(3); number <= 10; number++ {
		hub.MustRun("secret", "rotate")
		waitKey(t, b, number, "edge", "consumer")
		lab.Exchange(t, app, device, 4<<10)
	}

	cabin.Start()
	waitKey(t, b, 10, "cabin")
	waitMembers(t, hub, 4)
	_ = app.Close()

	for _, a := range []*lab.Agent{hub, consumer} {
		a.Stop()
		a.Program = before
		a.Start()
		a.WaitControl()
	}
	waitMembers(t, hub, 4)
	consumer.WaitDevice("garage-stick")
	lab.Exchange(t, openAttached(t, consumer, link), device, 4<<10)

	hub.MustRun("secret", "rotate")
	waitKey(t, b, 11, "third", "edge", "cabin", "consumer")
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

// openAttached opens the PTY of an attachment, and waits for its session.
func openAttached(t *testing.T, consumer *lab.Agent, link string) *os.File {
	t.Helper()
	consumer.WaitAttachment(link, client.AttachmentReady)
	app := lab.OpenTTY(t, link)
	consumer.WaitAttachment(link, client.AttachmentConnected)
	return app
}

// TestRotationWithOlderMemberWithoutAdmins checks that a rotation is refused while a 0.6.0 member ignores a
// removal, and succeeds once that member has the suggested admins setting.
func TestRotationWithOlderMemberWithoutAdmins(t *testing.T) {
	t.Parallel()
	network, before := lab.NewNetwork(t, "third", "barn", "laptop"), lab.ProgramOf(t, lastWithTwoOldKeys)
	b := &membershipFixture{t: t, network: network, dir: t.TempDir(), programs: map[string]string{"laptop": before}}
	secret := lab.NewSecret(t)
	hub := startAdminHub(t, b, secret)
	admins := b.admins
	b.start("barn", secret, nil)
	b.admins = nil
	laptop := b.start("laptop", secret, nil)
	waitMembers(t, hub, 3)

	hub.MustRun("nodes", "remove", "barn", "--yes")
	_, err := hub.Run("secret", "rotate")
	for _, want := range []string{"the removal of barn is ignored on laptop", "0.6.0", "admins: [" + admins[0] + "]", "--force"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("secret rotate: %v, want a refusal with %q", err, want)
		}
	}
	waitProblem(t, hub, "the removal of barn is ignored on laptop")

	laptop.Stop()
	waitMembers(t, hub, 1)
	b.admins = admins
	b.start("laptop", secret, nil)
	waitMembers(t, hub, 2)
	hub.MustRun("secret", "rotate")
	waitKey(t, b, 2, "laptop")
	wantKey(t, b.secret("barn"), 1)
	if out := hub.MustRun("status"); strings.Contains(out, "is ignored") {
		t.Errorf("status still reports the ignored removal:\n%s", out)
	}
}
