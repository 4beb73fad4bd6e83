package pty_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/wait"
)

// holder is a script that has a terminal open as descriptor 3, and responds to each line with a line.
type holder struct {
	*exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

func startHolder(t *testing.T, terminal *os.File, script string) *holder {
	t.Helper()
	h := &holder{Cmd: exec.Command("sh", "-c", script)}
	h.ExtraFiles = []*os.File{terminal}
	h.in, _ = h.StdinPipe()
	out, _ := h.StdoutPipe()
	wait.CloseIfHung(t, "the pipe", out)
	h.out = bufio.NewReader(out)
	if err := h.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.exit)

	h.step(t)
	return h
}

// step sends a line, and waits for the script to respond.
func (h *holder) step(t *testing.T) {
	t.Helper()
	_, _ = fmt.Fprintln(h.in)
	if _, err := h.out.ReadString('\n'); err != nil {
		t.Fatalf("read from the script: %v", err)
	}
}

func (h *holder) exit() {
	_ = h.in.Close()
	_ = h.Wait() // a shell's read fails at EOF
}

// openTerminal returns a new PTY, and its slave.
func openTerminal(t *testing.T) (*pty.PTY, *os.File) {
	t.Helper()
	p, err := pty.Open(pty.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close() })
	return p, app(t, p.Path())
}

func hangUp(p *pty.PTY) *pty.Stranded {
	defer p.Close()
	return pty.FindStranded(p.Node())
}

func TestFindStranded(t *testing.T) {
	for _, test := range []struct {
		name, script string
		want         problem.Code
	}{
		{"still holds the terminal", "exec cat", problem.AttachmentHungUp},
		{"has closed the terminal", "read x; echo; read x; echo; exec cat 3<&-", problem.NoteHungUp},
		{"is a shell", "while read x; do echo; done", problem.NoteHungUp},
	} {
		t.Run(test.name, func(t *testing.T) {
			p, terminal := openTerminal(t)
			program := startHolder(t, terminal, test.script)
			_, otherTerminal := openTerminal(t)
			startHolder(t, otherTerminal, "exec cat") // must not be mistaken for the program

			stranded := hangUp(p)
			program.step(t)
			program.step(t) // shows that any exec has finished
			got := stranded.Problem()
			if who := fmt.Sprintf("(process %d)", program.Process.Pid); got.Code != test.want || !strings.Contains(got.Cause, who) {
				t.Errorf("got %q with the code %q, want %q for %s", got, got.Code, test.want, who)
			}

			program.exit()
			if got := stranded.Problem(); !got.IsZero() {
				t.Errorf("after the program's exit: got %q, want nothing", got)
			}
		})
	}
}

// The search omits this process, which therefore stands in for a program in another PID namespace.
func TestHiddenStrandedProgram(t *testing.T) {
	p, _ := openTerminal(t)
	if got := hangUp(p).Problem(); got.Code != problem.NoteHungUp {
		t.Errorf("got %q with the code %q, want the note", got, got.Code)
	}
}

func FuzzProcessName(f *testing.F) {
	f.Add("mbpoll")
	f.Add("a) Z 1 (b")
	f.Fuzz(func(t *testing.T, name string) {
		pty.ParseProcess([]byte(name)) // must not panic

		stat := "7 (" + name + ") S 42" + strings.Repeat(" 0", 48)
		if got, parent, ok := pty.ParseProcess([]byte(stat)); got != name || parent != 42 || !ok {
			t.Errorf("got the name %q, the parent %d and %v, want %q, 42 and true", got, parent, ok, name)
		}
	})
}
