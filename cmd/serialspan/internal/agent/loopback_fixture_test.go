package agent_test

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/fstest"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

// loopbackFixture is an agent on loopback, configured by a file, with a control socket.
type loopbackFixture struct {
	*agent.Agent
	t    *testing.T
	dir  string // contains the configuration, state and socket
	file string
	log  *logBuffer
	ctl  *client.Client
	stop func()

	ttys    []profile.Candidate                          // ports that discovery finds; must not change while the agent runs
	machine string                                       // machine ID; defaults to "this machine"
	open    func(publish.PortSpec) (publish.Port, error) // defaults to opening the real tty
	exists  func(path string) bool                       // defaults to checking for a real tty

	lacksFile bool // run as if there were no configuration file, regardless of what is in /etc
}

// logBuffer collects what agents log.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// newLoopbackFixture writes a cluster secret and a configuration file to a temporary directory, whose path is
// short enough for a Unix socket. $DIR in text expands to that directory.
func newLoopbackFixture(t *testing.T, text string) *loopbackFixture {
	t.Helper()
	dir, err := os.MkdirTemp("", "ss")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	secret, err := identity.NewSecret()
	if err != nil {
		t.Fatal(err)
	}
	if err := identity.WriteSecretFile(filepath.Join(dir, "cluster.secret"), secret); err != nil {
		t.Fatal(err)
	}
	f := &loopbackFixture{t: t, dir: dir, file: filepath.Join(dir, "serialspan.yaml"), log: &logBuffer{}}
	f.write(text)
	f.ctl = client.New(client.Config{Socket: filepath.Join(dir, "s")})
	return f
}

// base is the common start of the test configurations.
const base = "node: {name: garage, state_dir: $DIR/state}\nmesh: {listen: '127.0.0.1:0', lan: false}\ncontrol: {socket: $DIR/s}\n"

func (f *loopbackFixture) expand(text string) string { return strings.ReplaceAll(text, "$DIR", f.dir) }

// write replaces the file in place.
func (f *loopbackFixture) write(text string) {
	f.t.Helper()
	if err := os.WriteFile(f.file, []byte(f.expand(text)), 0o644); err != nil {
		f.t.Fatal(err)
	}
}

// make creates the agent without running it.
func (f *loopbackFixture) make(machine string) error {
	f.t.Helper()
	config, err := configs.Load(f.file)
	if err != nil {
		return err
	}
	if f.lacksFile {
		config.File = ""
	}
	f.Agent, err = agent.New(agent.Options{
		Config: config, MachineID: machine, Root: fstest.MapFS{}, // hide the real board, or copied state would be treated as a restored backup
		Logger: slog.New(slog.NewTextHandler(f.log, nil)),
		Reload: func() (configs.Config, error) { return configs.Load(f.file) },
		Ports:  publish.Ports{Discover: func() ([]profile.Candidate, error) { return f.ttys, nil }, Open: f.open, Exists: f.exists},
	})
	return err
}

// start runs the agent until stop is called or the test ends.
func (f *loopbackFixture) start() {
	f.t.Helper()
	if err := f.make(cmp.Or(f.machine, "this machine")); err != nil {
		f.t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	running := f.Agent
	go func() { ended <- running.Run(ctx) }()
	f.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			f.t.Errorf("agent: %v", err)
		}
	})
	f.t.Cleanup(f.stop)
	f.t.Cleanup(func() {
		if f.t.Failed() && running == f.Agent {
			f.t.Logf("problems: %s\nlog:\n%s", strings.Join(running.Status().Problems, "\n  "), f.log)
		}
	})

	wait.Until(f.t, "the control socket answers", func() bool {
		_, err := f.ctl.Status(context.Background())
		return err == nil
	})
}

// problem returns the first problem in the status that contains all parts, or "" if there is none.
func (f *loopbackFixture) problem(parts ...string) string {
next:
	for _, p := range f.Status().Problems {
		for _, part := range parts {
			if !strings.Contains(p, f.expand(part)) {
				continue next
			}
		}
		return p
	}
	return ""
}

func (f *loopbackFixture) showsProblem(parts ...string) func() bool {
	return func() bool { return f.problem(parts...) != "" }
}

// attachments lists the attachments, each formatted as "DEVICE WHERE ORIGIN".
func (f *loopbackFixture) attachments() []string {
	var all []string
	for _, a := range f.Attachments() {
		where, _ := filepath.Rel(f.dir, a.Where)
		all = append(all, strings.Join([]string{a.Device, where, string(a.Origin)}, " "))
	}
	return all
}

// tty creates a PTY to use as a device, and returns its path.
func tty(t *testing.T) string {
	t.Helper()
	master, slave, err := publish.OpenSimulatedPTY()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { master.Close() })
	return slave
}
