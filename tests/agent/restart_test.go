package agent

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/restart"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestRestart restarts the consumer's agent under traffic, with a service manager that stores its file
// descriptors. The program keeps its PTY open and must lose no data.
func TestRestart(t *testing.T) {
	t.Parallel()
	s := restart.New(t, lab.NewManager(t))

	there, back := s.Traffic()
	var silent []time.Duration
	for range 5 {
		silent = append(silent, s.Restart(s.Consumer.Restart))
	}
	s.Finish()

	for _, f := range []*restart.Numbers{there, back} {
		if f.Missing() != 0 {
			t.Errorf("%s: %s, want none missing", f.Way, f)
		}
		if f.Doubled != 0 {
			t.Errorf("%s: %s, want none duplicated", f.Way, f)
		}
		if f.Reordered != 0 {
			t.Errorf("%s: %s, want none reordered", f.Way, f)
		}
		if f.Torn != 0 {
			t.Errorf("%s: %s, want none torn", f.Way, f)
		}
		t.Logf("%s: %s", f.Way, f)
	}
	slices.Sort(silent)
	t.Logf("time without data over a restart: %v", silent)

	a := s.Attachment()
	if a.Gaps != 0 || a.Lost != 0 || a.Resumed != len(silent) {
		t.Errorf("attachment has %d gaps, %d bytes lost, %d resumes; want %d resumes and nothing lost", a.Gaps, a.Lost, a.Resumed, len(silent))
	}
	if a.Sent != there.Bytes.Load() || a.Received != back.Bytes.Load() {
		t.Errorf("attachment sent %d and received %d bytes, want %d and %d", a.Sent, a.Received, there.Bytes.Load(), back.Bytes.Load())
	}
}

// TestRestartAfterKill is like TestRestart, but kills the agent. Data in flight is lost and must be reported as a
// gap. Nothing may be duplicated, and the PTY must stay open.
func TestRestartAfterKill(t *testing.T) {
	t.Parallel()
	s := restart.New(t, lab.NewManager(t))

	there, back := s.Traffic()
	for range 5 {
		t.Logf("time without data: %v", s.Restart(s.Consumer.KillAndRestart))
	}
	s.Finish()

	for _, f := range []*restart.Numbers{there, back} {
		if f.Doubled != 0 || f.Reordered != 0 {
			t.Errorf("%s: %s, want none doubled or reordered", f.Way, f)
		}
		t.Logf("%s: %s", f.Way, f)
	}
	if there.Missing()+back.Missing()+there.Torn+back.Torn == 0 {
		t.Error("no data was lost, want enough traffic that a kill loses some")
	}

	// Each agent counts only the kill just before it, so the attachment shows only the last one.
	if a := s.Attachment(); a.Gaps == 0 {
		t.Errorf("attachment %+v has no gap", a)
	}
	if n := strings.Count(s.Consumer.Log(), "terminal taken over from a process that was killed"); n != 5 {
		t.Errorf("the consumer logged %d kills, want 5", n)
	}
	if n := strings.Count(s.Edge.Log(), "consumer lost bytes for the device"); n != 5 {
		t.Errorf("the owner logged %d gaps, want 5", n)
	}
}

// TestConsoleOutlivesItsAgent keeps a console open while the local agent restarts and crashes. The console runs
// its own session with the owner, so it must lose no data.
func TestConsoleOutlivesItsAgent(t *testing.T) {
	t.Parallel()
	s := restart.NewUnopened(t, lab.NewManager(t))

	console := exec.Command(lab.Program(t), "console", "stick", "--socket", s.Consumer.Socket())
	in, err := console.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := console.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	console.Stderr = &said
	if err := console.Start(); err != nil {
		t.Fatal(err)
	}
	defer console.Process.Kill()
	s.App = restart.Pipes{Writer: in, Out: out.(*os.File)}
	wait.For(t, "the console's session", func() error {
		if all, err := s.Edge.Client().Sessions(t.Context()); err != nil || len(all) != 1 {
			return fmt.Errorf("sessions are %+v, %v", all, err)
		}
		return nil
	})

	there, back := s.Traffic()
	for range 3 {
		t.Logf("time without data over a restart: %v", s.Restart(s.Consumer.Restart))
		t.Logf("time without data over a crash: %v", s.Restart(s.Consumer.KillAndRestart))
	}
	s.Finish()

	for _, f := range []*restart.Numbers{there, back} {
		if f.Missing() != 0 {
			t.Errorf("%s: %s, want none missing", f.Way, f)
		}
		if f.Doubled != 0 {
			t.Errorf("%s: %s, want none duplicated", f.Way, f)
		}
		if f.Reordered != 0 {
			t.Errorf("%s: %s, want none reordered", f.Way, f)
		}
		if f.Torn != 0 {
			t.Errorf("%s: %s, want none torn", f.Way, f)
		}
		t.Logf("%s: %s", f.Way, f)
	}

	in.Close()
	if err := console.Wait(); err != nil || said.Len() > 0 {
		t.Errorf("the console exited with %v and stderr %q, want a clean exit", err, &said)
	}
}

// TestRestartWithoutAttachment deletes a stored attachment while the agent is stopped. The next agent must hang up
// the PTY and remove its link.
func TestRestartWithoutAttachment(t *testing.T) {
	t.Parallel()
	manager := lab.NewManager(t)
	s := restart.New(t, manager)
	if kept := manager.Kept(); len(kept) != 2 {
		t.Fatalf("the service manager holds %v, want a PTY master and a record", kept)
	}

	s.Consumer.Stop()
	if target, err := os.Readlink(s.Link); err != nil || target != s.Node {
		t.Errorf("while no agent runs the link points to %q, %v, want %s", target, err, s.Node)
	}

	if err := os.Remove(filepath.Join(s.Consumer.Dir, "state", "attachments-v2.json")); err != nil {
		t.Fatal(err)
	}
	s.Consumer.Start()
	// The short limit proves that the agent releases the PTY at startup, not after a timeout.
	wait.Within(t, "the terminal to be released", 10*time.Second, func() error {
		if kept := manager.Kept(); len(kept) > 0 {
			return fmt.Errorf("the service manager still holds %v", kept)
		}
		return nil
	})

	_ = s.App.SetReadDeadline(time.Now().Add(wait.Limit))
	if n, err := s.App.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
		t.Errorf("the application reads %d bytes, %v, want to be hung up", n, err)
	}
	if _, err := os.Lstat(s.Link); !os.IsNotExist(err) {
		t.Errorf("the link is still there: %v", err)
	}
}
