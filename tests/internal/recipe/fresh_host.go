package recipe

import (
	"os"
	"os/exec"
	"path/filepath"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
)

// FreshHost has no configuration until the test runs "init" or "join" on it. It uses the default paths.
type FreshHost struct{ *Host }

// NewFreshHost gives a host of the network its own /etc, /run and /var/lib.
func NewFreshHost(r *Recipe, name string) FreshHost {
	r.T.Helper()
	h := FreshHost{r.NewHost(name)}
	h.Must(`mkdir etc; cp /etc/passwd /etc/group etc; mount --bind etc /etc
mount -t tmpfs -o mode=755 tmpfs /run; mkdir var-lib; mount --bind var-lib /var/lib`)
	r.Shells[name] = func(line string) *exec.Cmd { return h.Command("sh", "-c", "exec "+line) }
	return h
}

// Output returns what a command prints, whether it succeeds or not.
func (h FreshHost) Output(line string) string {
	out, _ := h.Command("sh", "-c", line).CombinedOutput()
	return string(out)
}

// Awaits repeats a command until it prints a text.
func (h FreshHost) Awaits(line, want string) {
	h.Recipe.T.Helper()
	observe.AwaitPrinted(h.Recipe.T, line+" on "+h.Namespace.Name, func() string { return h.Output(line) }, want)
}

// StartAgent starts the agent directly, in place of the system service.
func (h FreshHost) StartAgent() {
	h.Recipe.T.Helper()
	lab.Run(h.Recipe.T, h.Namespace, filepath.Join(h.Home, "serialspan"), "agent")
	h.Awaits("serialspan nodes >/dev/null && echo is-running", "is-running")
}

// Connect opens an attached device as a program does, and exchanges bytes with the device's end.
func (h FreshHost) Connect(name string, device lab.End) *os.File {
	h.Recipe.T.Helper()
	program := h.Open("/dev/serialspan/" + name)
	h.Awaits("serialspan attachments", " connected")
	lab.Exchange(h.Recipe.T, program, device, 256)
	return program
}
