package homeassistant

import (
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/recipe"
)

const (
	// stopTime is how long a service may take to exit after SIGTERM.
	stopTime = 30 * time.Second
	// logTail is how much of a service's output is printed when a test fails, in bytes.
	logTail = 16 << 10
)

// service is a long-running program on a host, which the test can stop and start again.
type service struct {
	// output has what the program has printed, in all of its runs.
	output lab.Buffer

	host recipe.FreshHost
	args []string

	process *os.Process   // nil while the service is stopped
	exited  chan struct{} // closed when process has exited
}

// startService starts a program in the host's namespaces. args may begin with variables, as NAME=VALUE. The
// program is killed when the test ends.
func startService(h recipe.FreshHost, args ...string) *service {
	t := h.Recipe.T
	t.Helper()
	s := &service{host: h, args: args}
	t.Cleanup(func() {
		s.kill()
		if text := s.output.String(); t.Failed() {
			t.Logf("%s on %s:\n%s", strings.Join(args, " "), h.Namespace.Name, text[max(0, len(text)-logTail):])
		}
	})
	s.start()
	return s
}

// start starts a service that was stopped or killed.
func (s *service) start() {
	h := s.host
	h.Recipe.T.Helper()
	cmd := exec.Command("nsenter", append(h.Enter("env"), s.args...)...)
	cmd.Env = []string{"PATH=" + h.Home + ":" + os.Getenv("PATH"), "HOME=" + h.Home} // other variables may name files that the host lacks
	cmd.Stdout, cmd.Stderr = &s.output, &s.output
	cmd.WaitDelay = time.Second // a child of the program may still have its output open
	if err := cmd.Start(); err != nil {
		h.Recipe.T.Fatalf("start %q: %v", s.args, err)
	}

	exited := make(chan struct{})
	s.process, s.exited = cmd.Process, exited
	go func() {
		_ = cmd.Wait()
		close(exited)
	}()
}

// hasExited reports whether the program has ended since its last start.
func (s *service) hasExited() bool {
	select {
	case <-s.exited:
		return true
	default:
		return false
	}
}

// stop ends the program as a service manager does: with SIGTERM, and with SIGKILL after stopTime.
func (s *service) stop() {
	if process := s.process; process != nil {
		defer time.AfterFunc(stopTime, func() { _ = process.Kill() }).Stop()
		s.end(unix.SIGTERM)
	}
}

// kill ends the program as a power cut does.
func (s *service) kill() { s.end(unix.SIGKILL) }

func (s *service) end(signal os.Signal) {
	if s.process != nil {
		_ = s.process.Signal(signal) // fails if the program has exited by itself
		<-s.exited
		s.process = nil
	}
}
