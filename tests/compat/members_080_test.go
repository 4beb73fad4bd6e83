package compat

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// testMembers080 exercises the protocol features added in 0.8.0. The consumer runs the binary near, and the owner
// runs far.
//
// The consumer learns from the registry that a name has passed to another adapter. It drops a command that is older
// than the limit from publish --max-stale, and delivers the next one.
func testMembers080(t *testing.T, near, far string) {
	const cutLength = 6 * time.Second // far beyond max_stale, and within the hold time
	network, secret, lock := lab.NewNetwork(t, "server", "site"), lab.NewSecretBy(t, near), lab.NewTTY(t)
	sysfs := network.Host("site").NewSysfs(t)
	site := lab.StartAgentBy(t, far, network.Host("site"), "site", secret, lab.Settings{"devices": lab.Settings{"rules": []lab.Settings{meterRule}}})
	replaceAdapter(t, site, sysfs)
	site.MustRun("publish", lock.Path, "--name", "lock", "--max-stale", "2s", "--hold", "2m")

	server := lab.StartAgentBy(t, near, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{site.Host().Addr.String()}},
	})
	observe.WaitProblemCode(t, server, problem.DeviceReplaced, "site-meter")

	server.WaitDevice("lock")
	link := filepath.Join(server.Dir, "lock")
	server.MustRun("attach", "lock", "--pty", link)
	app := traffic.OpenAttached(t, server, link)

	restore := network.Cut(t, site.Host(), lab.Drop)
	traffic.SendText(t, app, "unlock")
	time.Sleep(cutLength)
	restore()
	wait.Until(t, "the session to resume", func() bool { return observe.SessionOf(t, site.Client(), "lock").Resumed > 0 })

	wantFreshCommand(t, app, lock)
}
