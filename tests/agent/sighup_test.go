package agent

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestSIGHUP checks that an agent without a terminal survives SIGHUP, the usual reload signal, and still picks up
// configuration changes.
func TestSIGHUP(t *testing.T) {
	t.Parallel()
	a := lab.StartAgent(t, nil, "garage", lab.NewSecret(t), lab.Settings{"mesh": lab.Settings{"listen": lab.FreeUDP(t)}})
	if err := unix.Kill(a.PID, unix.SIGHUP); err != nil {
		t.Fatal(err)
	}

	text, err := os.ReadFile(filepath.Join(a.Dir, "serialspan.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	text = []byte(strings.Replace(string(text), `"debug"`, `"info"`, 1))
	if err := os.WriteFile(filepath.Join(a.Dir, "serialspan.yaml"), text, 0o600); err != nil {
		t.Fatal(err)
	}

	wait.For(t, "the file to be read", func() error {
		if a.Exited() {
			t.Fatal("the agent exited after SIGHUP, want it to keep running")
		}
		if !strings.Contains(a.Log(), "configuration changed") {
			return errors.New("not yet")
		}
		return nil
	})
}
