package pty_test

import (
	"fmt"
	"io"
	"os/exec"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestOpensFindsUnreportedApps: two apps have the terminal, and inotify has reported one open, as it does for two
// at the same moment. The child of one app is no further app.
func TestOpensFindsUnreportedApps(t *testing.T) {
	p, err := pty.Open(pty.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = p.Close() }()
	terminal := app(t, p.Path())
	for _, script := range []string{"echo; read x", "(echo; read x); :"} {
		cmd := exec.Command("sh", "-c", script)
		cmd.Stderr = terminal
		stdin, _ := cmd.StdinPipe()
		stdout, _ := cmd.StdoutPipe()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = stdin.Close()
			_ = cmd.Wait() // read fails
		})
		if _, err := io.ReadFull(stdout, make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
	}
	wait.For(t, "two opens", func() error {
		if n := p.Opens(); n != 2 {
			return fmt.Errorf("there are %d", n)
		}
		return nil
	})
}
