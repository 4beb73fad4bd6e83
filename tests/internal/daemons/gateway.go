package daemons

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// StartGateway runs ser2net for a tty, and returns a function that kills it. idle is the idle timeout in seconds,
// or 0 for none. options are additional connection options.
func StartGateway(t *testing.T, host *lab.Host, accepter, tty string, idle int, options ...string) (kill func()) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "ser2net.yaml")
	text := fmt.Sprintf("connection: &one\n  accepter: %s\n  timeout: %d\n  options: {%s}\n  connector: serialdev(nouucplock),%s,115200n81,local\n",
		accepter, idle, strings.Join(append(options, "chardelay: false"), ", "), tty)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	process := lab.Run(t, host, "ser2net", "-n", "-d", "-c", file)
	return func() { _ = unix.Kill(process.PID, unix.SIGKILL) }
}
