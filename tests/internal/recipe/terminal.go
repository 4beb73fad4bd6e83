package recipe

import (
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// Terminal is a command line that runs in the foreground of a terminal. The test plays the user.
type Terminal struct {
	host   FreshHost
	cmd    *exec.Cmd
	tty    *lab.TTY
	screen strings.Builder
	seen   int // the length of the output up to the text of the last Await
}

// InstallService makes init and join offer to start the agent. The test must then call StartAgent.
func (h FreshHost) InstallService() {
	h.Recipe.T.Helper()
	h.Must("mkdir -p /etc/systemd/system; : >/etc/systemd/system/serialspan.service")
	h.Install("systemctl", "true")
	h.Install("sudo", "") // the test is root already
}

// OnTerminal starts a command line with a controlling terminal.
func (h FreshHost) OnTerminal(line string) *Terminal {
	t := h.Recipe.T
	t.Helper()
	term := &Terminal{host: h, cmd: h.Command("sh", "-c", line), tty: lab.NewTTY(t)}
	end, err := os.OpenFile(term.tty.Path, os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer end.Close()

	term.cmd.Stdin = end
	term.cmd.Stdout = end
	term.cmd.Stderr = end
	term.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := term.cmd.Start(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		_ = term.cmd.Wait()
		t.Logf("$ %s\n%s", line, term.screen.String())
	})
	return term
}

// Await waits for a text that follows the previous one.
func (t *Terminal) Await(text string) {
	t.host.Recipe.T.Helper()
	_ = t.tty.SetDeadline(time.Now().Add(wait.Limit)) // a PTY supports deadlines
	for chunk := make([]byte, 4096); !strings.Contains(t.screen.String()[t.seen:], text); {
		n, err := t.tty.Read(chunk)
		if err != nil {
			t.host.Recipe.T.Fatalf("wait for %q on the terminal: %v", text, err)
		}
		t.screen.Write(chunk[:n])
	}
	t.seen += strings.Index(t.screen.String()[t.seen:], text) + len(text)
}

// Answer waits for a question, and types a line.
func (t *Terminal) Answer(question, line string) {
	t.host.Recipe.T.Helper()
	t.Await(question)
	if _, err := io.WriteString(t.tty, line+"\n"); err != nil {
		t.host.Recipe.T.Fatal(err)
	}
}

// Output returns what Await has read so far.
func (t *Terminal) Output() string { return t.screen.String() }
