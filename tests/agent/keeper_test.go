package agent

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/restart"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestAgentBeforeKeeper starts an agent whose keeper is not running yet. While it waits, SIGTERM stops it
// cleanly, and SIGHUP does not stop it.
func TestAgentBeforeKeeper(t *testing.T) {
	a := lab.StartAgent(t, nil, "nas", lab.NewSecret(t), lab.Settings{"mesh": lab.Settings{"listen": lab.FreeUDP(t)}})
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
	startKeeper(t, a.Program)
	a.WaitControl()
	if status := a.MustRun("status", "--json"); strings.Contains(status, "agent-service-manager") {
		t.Errorf("the agent has not found its keeper: %s", status)
	}
}

// startKeeper runs "serialspan keep" until stop sends it a signal, or the test ends.
func startKeeper(t *testing.T, program string) (stop func(unix.Signal)) {
	t.Helper()
	keeper := exec.Command(program, "keep")
	if err := keeper.Start(); err != nil {
		t.Fatal(err)
	}

	stop = func(signal unix.Signal) {
		_ = keeper.Process.Signal(signal) // fails if the keeper was stopped before
		_ = keeper.Wait()
	}
	t.Cleanup(func() { stop(unix.SIGKILL) })
	return stop
}

// TestKeeperRestartsAlone replaces the keeper and then restarts the agent, while numbered lines pass a PTY.
// The second replacement is the keeper of the newest release, since an upgrade leaves the old keeper running.
// The status must report the keeper while it is absent, the PTY must stay open, and no line may be lost.
// Finally the agent stops without a keeper. The PTY then closes, so its link must go too.
func TestKeeperRestartsAlone(t *testing.T) {
	current, released := lab.Program(t), lab.ProgramOf(t, releases.Newest().Revision)
	s := restart.NewUnopened(t, nil)
	restartAgent := func() {
		s.Consumer.Stop()
		s.Consumer.Start()
		s.Consumer.WaitControl()
	}
	reportsKeeper := func() bool {
		out, _ := s.Consumer.Run("status", "--json")
		return strings.Contains(out, "agent-service-manager")
	}

	t.Setenv("SERIALSPAN_KEEPER", filepath.Join(s.Consumer.Dir, "keeper.sock"))
	stopKeeper := startKeeper(t, current)
	restartAgent()
	s.Consumer.WaitDevice("stick")
	s.Open()
	there, back := s.Traffic()

	for _, step := range []struct {
		signal     unix.Signal
		nextKeeper string
	}{{unix.SIGTERM, current}, {unix.SIGKILL, released}} {
		stopKeeper(step.signal)
		wait.Until(t, "the status to report the absent keeper", reportsKeeper)

		stopKeeper = startKeeper(t, step.nextKeeper)
		wait.Until(t, "the problem to end", func() bool { return !reportsKeeper() })
		s.Restart(restartAgent)
	}

	s.Finish()
	for _, f := range []*restart.Numbers{there, back} {
		if f.Missing()+f.Doubled+f.Reordered+f.Torn != 0 {
			t.Errorf("%s: %s, want none", f.Way, f)
		}
	}

	stopKeeper(unix.SIGTERM)
	wait.Until(t, "the status to report the absent keeper", reportsKeeper)
	s.Consumer.Stop()
	if target, err := os.Readlink(s.Link); err == nil {
		t.Errorf("the link still points to %s, want no link", target)
	}
}
