package bench

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// openRun is like openTunnel, but uses the PTY of "serialspan run". The launched program only sleeps, and the
// harness opens the PTY itself. That is equivalent, because the system call filter does not intercept reads or
// writes.
func openRun(tb testing.TB, program string) (*chain, string) {
	c := newCluster(tb, program, hosts(tb), false)
	link := filepath.Join(c.consumer.Dir, "run")
	run := lab.Run(tb, nil, program, "--socket", c.consumer.Socket(), "run", deviceName, "--link", link, "--", "sleep", "infinity")
	wait.For(tb, "the link of run", func() error {
		_, err := os.Stat(link)
		return err
	})
	app := lab.OpenTTY(tb, link)
	awaitEcho(tb, app)
	c.wantPath(tb, "direct")
	return &chain{device: c.device, app: app, pids: func() []int { return append(c.pids(), run.PID) }, network: c.network}, ""
}
