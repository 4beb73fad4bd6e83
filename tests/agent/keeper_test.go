package agent

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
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

// stopScene stops an agent with an attached PTY, and then its keeper or service manager.
type stopScene struct {
	*restart.Fixture
	stopStore func(unix.Signal)
}

func (s stopScene) stopBoth() {
	s.Consumer.Stop()
	s.stopStore(unix.SIGTERM)
}

func (s stopScene) writeAndClose() {
	app := lab.OpenTTY(s.T, s.Link)
	if _, err := app.Write([]byte("open the door")); err != nil {
		s.T.Fatal(err)
	}
	_ = app.Close()
}

// TestGapOfAClosedPTY checks that a PTY which nothing has kept open counts a gap, unless it was closed and empty when
// its last holder stopped cleanly.
func TestGapOfAClosedPTY(t *testing.T) {
	for _, test := range []struct {
		name      string
		hasKeeper bool
		play      func(stopScene)
		wantGaps  int
	}{
		{"systemd, idle", false, stopScene.stopBoth, 0},
		{"systemd, open", false, func(s stopScene) { s.Open(); s.stopBoth() }, 1},
		{"systemd, killed after a restart", false, func(s stopScene) {
			s.Consumer.Restart()
			s.Consumer.MustRun("attach", "stick", "--pty", s.Link+"2") // waits until the state is stored
			s.Consumer.Kill()
			s.stopStore(unix.SIGTERM)
		}, 1},

		{"keeper, idle", true, stopScene.stopBoth, 0},
		{"keeper, stopped at the same time", true, func(s stopScene) {
			_ = unix.Kill(s.Consumer.PID, unix.SIGTERM)
			s.stopStore(unix.SIGTERM)
			wait.Until(s.T, "the agent to stop", s.Consumer.Exited)
			s.Consumer.Stop()
		}, 0},
		{"keeper, open", true, func(s stopScene) { s.Open(); s.stopBoth() }, 1},
		{"keeper, opened without an agent", true, func(s stopScene) {
			s.Consumer.Stop()
			defer lab.OpenTTY(s.T, s.Link).Close()
			s.stopStore(unix.SIGTERM)
		}, 1},
		{"keeper, written without an agent", true, func(s stopScene) { s.Consumer.Stop(); s.writeAndClose(); s.stopStore(unix.SIGTERM) }, 1},
		{"keeper, agent killed", true, func(s stopScene) { s.Consumer.Kill(); s.stopStore(unix.SIGTERM) }, 1},
		{"keeper killed", true, func(s stopScene) { s.Consumer.Stop(); s.stopStore(unix.SIGKILL) }, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			s, start := newStopScene(t, test.hasKeeper)
			s.Link = filepath.Join(s.Consumer.Dir, "tty")
			s.Consumer.WaitDevice("stick")
			s.Consumer.MustRun("attach", "stick", "--pty", s.Link)

			test.play(s)
			start()

			if gaps := gapsOf(t, s.Consumer, s.Link); gaps != test.wantGaps {
				t.Errorf("%d gaps, want %d", gaps, test.wantGaps)
			}
		})
	}
}

// newStopScene starts an agent with a keeper, or else with a service manager. start starts both again.
func newStopScene(t *testing.T, hasKeeper bool) (s stopScene, start func()) {
	if !hasKeeper {
		manager := lab.NewManager(t)
		s.Fixture = restart.NewUnopened(t, manager)
		s.stopStore = func(unix.Signal) {
			manager.Kept() // waits until the manager has handled all messages
			manager.StopService()
		}
		return s, s.Consumer.Restart
	}

	s.Fixture = restart.NewUnopened(t, nil)
	s.Consumer.Stop()
	t.Setenv("SERIALSPAN_KEEPER", filepath.Join(s.Consumer.Dir, "keeper.sock"))
	startBoth := func() (stopKeeper func(unix.Signal)) {
		stopKeeper = startKeeper(t, s.Consumer.Program)
		s.Consumer.Start()
		s.Consumer.WaitControl()
		return stopKeeper
	}
	s.stopStore = startBoth()
	return s, func() { startBoth() }
}

// gapsOf returns the gaps of the attachment at link, once it is set up.
func gapsOf(t *testing.T, a *lab.Agent, link string) int {
	t.Helper()
	a.MustRun("attach", "stick", "--pty", link+"3") // returns only after the agent has checked its earlier links

	all, err := a.Client().Attachments(t.Context())
	at := slices.IndexFunc(all, func(x client.Attachment) bool { return x.ID == link })
	if err != nil || at < 0 {
		t.Fatalf("the attachments are %+v (error %v), want one at %s", all, err, link)
	}
	return all[at].Gaps
}
