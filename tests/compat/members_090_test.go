package compat

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// testDates090 exercises the dated commands of 0.9.0. The consumer runs the binary near, and the owner runs far.
//
// The port is already open when the device gets its max_stale, so the consumer learns of the limit only from a CLOCK
// frame. A command then grows old in the socket of the paused owner, where only its date shows its age. The owner must
// drop it, tell the consumer, and deliver the next one.
func testDates090(t *testing.T, near, far string) {
	const pause = 5 * time.Second // well beyond max_stale plus the allowance of a LAN
	network, secret, lock := lab.NewNetwork(t, "server", "site"), lab.NewSecretBy(t, near), lab.NewTTY(t)
	site := lab.StartAgentBy(t, far, network.Host("site"), "site", secret, nil)
	site.MustRun("publish", lock.Path, "--name", "lock", "--hold", "2m")
	server := lab.StartAgentBy(t, near, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{site.Host().Addr.String()}},
	})

	server.WaitDevice("lock")
	link := filepath.Join(server.Dir, "lock")
	server.MustRun("attach", "lock", "--pty", link)
	app := traffic.OpenAttached(t, server, link)
	passText(t, app, lock, "undated")

	site.MustRun("publish", "lock", "--max-stale", "2s")
	passText(t, lock, app, "ready") // follows the CLOCK on the stream

	const stale = "unlock"
	resume := site.Stall()
	traffic.SendText(t, app, stale)
	time.Sleep(pause)
	resume()
	wait.For(t, "the consumer to count the dropped command", func() error {
		if s := observe.SessionOf(t, server.Client(), "lock"); s.Gaps != 1 || s.Lost != uint64(len(stale)) {
			return fmt.Errorf("the session is %+v, want 1 gap of %d bytes", s, len(stale))
		}
		return nil
	})
	wantFreshCommand(t, app, lock)
}

// wantFreshCommand writes a command to an idle port, and checks that the device receives it before anything else.
func wantFreshCommand(t *testing.T, app, device lab.End) {
	t.Helper()
	const command = "status"
	traffic.SendText(t, app, command)
	wantText(t, device, command)
}

// testProtection090 exercises the protection that registry entries have had since 0.9.0. The consumer runs the binary
// near, and the owner runs far. The owner loses its options and its record of them, so only the consumer can report
// that max_stale is gone.
func testProtection090(t *testing.T, near, far string) {
	network, secret, stateDir := lab.NewNetwork(t, "server", "site"), lab.NewSecretBy(t, near), t.TempDir()
	site := lab.StartAgentBy(t, far, network.Host("site"), "site", secret, lab.Settings{"node": lab.Settings{"state_dir": stateDir}})
	site.MustRun("publish", lab.NewTTY(t).Path, "--name", "lock", "--max-stale", "2s")
	server := lab.StartAgentBy(t, near, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{site.Host().Addr.String()}},
	})

	server.WaitDevice("lock")
	link := filepath.Join(server.Dir, "lock")
	server.MustRun("attach", "lock", "--pty", link)
	traffic.OpenAttached(t, server, link)

	site.Stop()
	removeStateFiles(t, stateDir, "published-options.json", "name-records.json")
	site.Start()
	observe.WaitProblemCode(t, server, problem.DeviceWeakened, "lock")
}

// testConfirmations090 checks the confirmations for which an admin has waited since 0.9.0. The admin runs the binary
// near, and the other hosts run far. The laptop must confirm a removal, and then a secret that drops the old one.
func testConfirmations090(t *testing.T, near, far string) {
	b := &clusters.Membership{
		T: t, Network: lab.NewNetwork(t, "third", "barn", "laptop"), Dir: t.TempDir(),
		Programs: map[string]string{"third": near, "barn": far, "laptop": far},
	}
	secret := lab.NewSecretBy(t, near)
	admin := clusters.StartAdminHub(t, b, secret)
	barn, laptop := b.Start("barn", secret, nil), b.Start("laptop", secret, nil)
	for _, a := range []*lab.Agent{admin, laptop} {
		observe.WaitMembers(t, a, 3)
	}
	barn.Stop()
	observe.WaitMembers(t, admin, 2)

	var removal client.RemovalAnswer
	if err := askJSON(admin, &removal, "nodes", "remove", "barn", "--yes"); err != nil {
		t.Fatal(err)
	}
	if removal.Unconfirmed || !slices.Equal(removal.Has, []string{"laptop"}) {
		t.Errorf("the removal is %+v, want it confirmed by the laptop", removal)
	}

	admin.MustRun("secret", "rotate", "--drop-old") // fails unless the laptop confirms
	wait.For(t, "the laptop to drop the old secret", func() error {
		status, err := laptop.Client().Status(t.Context())
		if err == nil && status.Key.Oldest != 2 {
			err = fmt.Errorf("its keys are %+v, want key 2 as the oldest", status.Key)
		}
		return err
	})
}
