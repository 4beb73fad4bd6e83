package pty_test

import (
	"fmt"
	"io"
	"os/exec"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestOpensFindsUnreportedApps checks that Opens counts two programs although inotify reported only one open, as
// happens with simultaneous opens. A program's child process is not counted.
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
		wait.CloseIfHung(t, "the pipe", stdout)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = stdin.Close()
			_ = cmd.Wait() // the shell's read fails at EOF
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
