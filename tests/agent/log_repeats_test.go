package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestLogMergesRepeats lets a program reopen its PTY ten times while access is refused. The log must merge
// the repeated lines, and account for each hang-up once the agent has stopped, or has restarted itself.
func TestLogMergesRepeats(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	t.Run("stop", func(t *testing.T) { checkMergedRepeats(t, func(*testing.T, *lab.Agent) {}) })
	t.Run("restart", func(t *testing.T) { checkMergedRepeats(t, restartOnRequest) })
}

// restartOnRequest asks an agent to replace its process, as the web UI does, and waits until it runs again.
func restartOnRequest(t *testing.T, agent *lab.Agent) {
	t.Helper()
	if err := agent.Client().Restart(t.Context()); err != nil {
		t.Fatalf("request a restart: %v", err)
	}
	wait.For(t, "the restart", func() error {
		if got := strings.Count(agent.Log(), "agent runs"); got != 2 {
			return fmt.Errorf("starts in the log: got %d, want 2", got)
		}
		return nil
	})
}

// checkMergedRepeats causes the hang-ups, calls beforeStop with the consumer's agent, and checks that agent's log.
func checkMergedRepeats(t *testing.T, beforeStop func(*testing.T, *lab.Agent)) {
	const attempts = 10
	network, secret := lab.NewNetwork(t, "shed", "server"), lab.NewSecret(t)
	rule := lab.Settings{"match": lab.Settings{"path": lab.NewTTY(t).Path}, "name": "lock", "allow": "none"}
	shed := lab.StartAgent(t, network.Host("shed"), "shed", secret, lab.Settings{"devices": lab.Settings{"rules": []lab.Settings{rule}}})
	link := filepath.Join(t.TempDir(), "tty")
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{
		"cluster":     lab.Settings{"join": []string{network.Host("shed").Addr.String()}},
		"attachments": []lab.Settings{{"device": "lock", "pty": link}},
		"log":         lab.Settings{"level": "info"},
	})
	server.WaitDevice("lock")

	for range attempts {
		writeAndAwaitHangup(t, link)
	}
	beforeStop(t, server)
	server.Stop()
	shed.Stop()

	// The event that announces the device ends the counting once, if it comes after the first attempt.
	log := server.Log()
	for _, text := range []string{"attachment is ready", "application was hung up", "event=hangup"} {
		if got := strings.Count(log, text); got < 1 || got > 4 {
			t.Errorf("lines with %q after %d attempts: got %d, want 1 to 4", text, attempts, got)
		}
	}

	if got := countLogged(log, "application was hung up"); got != attempts {
		t.Errorf("hang-ups that the log accounts for: got %d, want %d", got, attempts)
	}
}

// writeAndAwaitHangup opens a PTY, writes a command, and waits until the agent hangs up.
func writeAndAwaitHangup(t *testing.T, link string) {
	t.Helper()
	var port *os.File
	wait.For(t, "the PTY", func() (err error) {
		// Not lab.TryTTY: the hang-up can make it fail after the open, and a retry would be an extra attempt.
		port, err = os.OpenFile(link, os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
		return err
	})
	defer port.Close()

	_ = port.SetDeadline(time.Now().Add(wait.Limit))
	_, _ = port.WriteString("open") // the hang-up may come first
	if _, err := port.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
		t.Fatalf("read from a refused device: got %v, want a hang-up", err)
	}
}

// countLogged counts the lines of a log that contain text, including their repeats.
func countLogged(log, text string) (total int) {
	for line := range strings.Lines(log) {
		if !strings.Contains(line, text) {
			continue
		}
		count := 1
		if _, repeats, ok := strings.Cut(line, " repeated="); ok {
			_, _ = fmt.Sscan(repeats, &count)
		}
		total += count
	}
	return total
}
