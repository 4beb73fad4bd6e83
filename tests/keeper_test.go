package tests

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestAgentBeforeKeeper starts an agent whose keeper is not running yet. While it waits, SIGTERM stops it
// cleanly, and SIGHUP does not stop it.
func TestAgentBeforeKeeper(t *testing.T) {
	a := lab.StartAgent(t, nil, "nas", lab.NewSecret(t), lab.Settings{"mesh": lab.Settings{"listen": freeUDP(t)}})
	a.Stop()
	t.Setenv("SERIALSPAN_KEEPER", filepath.Join(a.Dir, "keeper.sock"))
	startWaiting := func() (newLog func() string) {
		earlier := len(a.Log())
		newLog = func() string { return a.Log()[earlier:] }
		a.Start()
		wait.Until(t, "the agent to wait", func() bool { return strings.Contains(newLog(), "waiting for the keeper") })
		return newLog
	}

	newLog := startWaiting()
	a.Stop()
	if strings.Count(newLog(), "\n") != 1 {
		t.Errorf("the agent did more than wait, although it was stopped:\n%s", newLog())
	}

	startWaiting()
	if err := unix.Kill(a.PID, unix.SIGHUP); err != nil {
		t.Fatal(err)
	}
	keeper := exec.Command(a.Program, "keep")
	if err := keeper.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		a.Stop()
		_ = keeper.Process.Kill()
		_ = keeper.Wait()
	})
	a.WaitControl()
	if status := a.MustRun("status", "--json"); strings.Contains(status, "agent-service-manager") {
		t.Errorf("the agent has not found its keeper: %s", status)
	}
}
