package bench

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// openRun is openTunnel with the PTY of "serialspan run". The harness opens that PTY itself, beside
// a program that only waits: the filter takes no part in read and write.
func openRun(tb testing.TB, program string) (*chain, string) {
	c := newCluster(tb, program, hosts(tb), false)
	link := filepath.Join(c.consumer.Dir, "run")
	run := lab.Run(tb, nil, program, "--socket", c.consumer.Socket(), "run", deviceName, "--link", link, "--", "sleep", "infinity")
	lab.WaitFor(tb, "the link of run", 20*time.Second, func() error {
		_, err := os.Stat(link)
		return err
	})
	app := lab.OpenTTY(tb, link)
	answers(tb, app)
	c.wantPath(tb, "direct", 20*time.Second)
	return &chain{device: c.device, app: app, pids: func() []int { return append(c.pids(), run.PID) }, network: c.network}, ""
}
