package compat

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/traffic"
)

// TestPromiseDowngradeWithLastHold checks that 0.9.0 ignores opened-holds.json, and leaves it for the next upgrade.
func TestPromiseDowngradeWithLastHold(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	before, stateDir, logger := lab.ProgramOf(t, releases.V090), t.TempDir(), lab.NewTTY(t)
	agent := lab.StartAgentBy(t, lab.Program(t), lab.NewNetwork(t, "server").Host("server"), "server", lab.NewSecretBy(t, before), lab.Settings{
		"node": lab.Settings{"state_dir": stateDir},
	})
	link := filepath.Join(agent.Dir, "logger")
	agent.MustRun("publish", logger.Path, "--name", "logger", "--hold", "1h")
	agent.MustRun("attach", "logger", "--pty", link)

	useAndStop := func() (holds []byte) {
		t.Helper()
		agent.WaitDevice("logger")
		app := traffic.OpenAttached(t, agent, link)
		traffic.SendText(t, logger, "reading")
		wantText(t, app, "reading")
		if status, err := agent.Client().Status(t.Context()); err != nil || len(status.Problems) > 0 {
			t.Errorf("got the problems %q and %v, want none", status.Problems, err)
		}
		agent.Stop()

		holds, err := os.ReadFile(filepath.Join(stateDir, "opened-holds.json"))
		if err != nil {
			t.Fatal(err)
		}
		return holds
	}
	want := useAndStop()

	agent.Program = before
	agent.Start()
	agent.WaitControl()
	if got := useAndStop(); !bytes.Equal(got, want) {
		t.Errorf("0.9.0 has changed the file to %s, want %s", got, want)
	}
}
