package lab

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/wait"
)

// Manager is a fake systemd. Agents use its notification socket to report readiness and to store file descriptors,
// which it passes back on the next start (sd_notify(3), sd_listen_fds(3)). Its methods are safe for concurrent
// use.
type Manager struct {
	tb     testing.TB
	socket *net.UnixConn
	path   string
	done   chan struct{}

	catchingUp sync.Mutex    // held during catchUp
	caughtUp   chan struct{} // signalled for each barrier received

	mu    sync.Mutex
	kept  []keptFile
	heard []string // first line of each message received
}

type keptFile struct {
	name string
	file *os.File
}

// NewManager starts a Manager, which stops when the test ends.
func NewManager(tb testing.TB) *Manager {
	tb.Helper()
	path := filepath.Join(shortDir(tb), "notify")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		tb.Fatalf("make a service manager: %v", err)
	}
	m := &Manager{tb: tb, socket: socket, path: path, done: make(chan struct{}), caughtUp: make(chan struct{}, 1)}
	go m.listen()
	tb.Cleanup(func() {
		_ = socket.Close()
		<-m.done
		m.StopService()
	})
	return m
}

// listen handles messages until the socket is closed.
func (m *Manager) listen() {
	defer close(m.done)
	text, rights := make([]byte, 4096), make([]byte, unix.CmsgSpace(253*4))
	for {
		n, size, _, _, err := m.socket.ReadMsgUnix(text, rights)
		if err != nil {
			if !errors.Is(err, net.ErrClosed) {
				m.tb.Errorf("service manager: %v", err)
			}
			return
		}
		if string(text[:n]) == barrier {
			m.caughtUp <- struct{}{}
			continue
		}
		m.take(string(text[:n]), received(rights[:size]))
	}
}

// barrier is the message that the manager sends to itself in catchUp.
const barrier = "X_BARRIER=1"

// catchUp waits until all messages sent so far have been handled. systemd does the same before it restarts a
// service.
func (m *Manager) catchUp() {
	m.catchingUp.Lock()
	defer m.catchingUp.Unlock()
	conn, err := net.Dial("unixgram", m.path)
	if err == nil {
		defer conn.Close()
		_, err = conn.Write([]byte(barrier))
	}
	if err != nil {
		m.tb.Errorf("service manager: %v", err)
		return
	}
	select {
	case <-m.caughtUp:
	case <-m.done:
	}
}

func received(rights []byte) (files []*os.File) {
	messages, err := unix.ParseSocketControlMessage(rights)
	if err != nil {
		return nil
	}
	for _, message := range messages {
		fds, err := unix.ParseUnixRights(&message)
		if err != nil {
			continue
		}
		for _, fd := range fds {
			unix.CloseOnExec(fd)
			files = append(files, os.NewFile(uintptr(fd), "kept"))
		}
	}
	return files
}

func (m *Manager) take(text string, files []*os.File) {
	m.mu.Lock()
	defer m.mu.Unlock()

	values := map[string]string{}
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "=")
		values[key] = value
	}
	first, _, _ := strings.Cut(text, "\n")
	m.heard = append(m.heard, first)

	switch {
	case values["FDSTORE"] == "1" && values["FDPOLL"] == "0":
		for _, f := range files {
			// Like systemd, prepend each new file.
			m.kept = slices.Insert(m.kept, 0, keptFile{values["FDNAME"], f})
		}
		return
	case values["FDSTOREREMOVE"] == "1":
		m.kept = slices.DeleteFunc(m.kept, func(k keptFile) bool {
			if k.name == values["FDNAME"] {
				_ = k.file.Close()
				return true
			}
			return false
		})
	}

	for _, f := range files {
		_ = f.Close()
	}
}

// StopService closes all stored files, as systemd does when a service is stopped.
func (m *Manager) StopService() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, k := range m.kept {
		_ = k.file.Close()
	}
	m.kept = nil
}

// Kept returns the name of each stored file.
func (m *Manager) Kept() []string {
	m.catchUp()
	m.mu.Lock()
	defer m.mu.Unlock()
	names := make([]string, 0, len(m.kept))
	for _, k := range m.kept {
		names = append(names, k.name)
	}
	return names
}

// Heard returns how many times the manager has received a message, such as READY=1 or STOPPING=1.
func (m *Manager) Heard(what string) (n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, line := range m.heard {
		if line == what {
			n++
		}
	}
	return n
}

// command returns a command that inherits the stored files. It execs through a shell, so that LISTEN_PID can be
// set to the program's PID.
func (m *Manager) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	m.mu.Lock()
	defer m.mu.Unlock()
	cmd := exec.CommandContext(ctx, "/bin/sh", append([]string{"-c", `[ -z "$LISTEN_FDS" ] || export LISTEN_PID=$$; exec "$0" "$@"`, program}, args...)...)
	cmd.Env = append(os.Environ(), "NOTIFY_SOCKET="+m.path, "SERIALSPAN_CONFIG=")
	var names []string
	for _, k := range m.kept {
		cmd.ExtraFiles = append(cmd.ExtraFiles, k.file)
		names = append(names, k.name)
	}
	if len(names) > 0 {
		cmd.Env = append(cmd.Env, "LISTEN_FDS="+strconv.Itoa(len(names)), "LISTEN_FDNAMES="+strings.Join(names, ":"))
	}
	return cmd
}

// StartManagedAgent is like StartAgent, but runs the agent locally under the service manager m.
func StartManagedAgent(tb testing.TB, m *Manager, name, secretFile string, more Settings) *Agent {
	tb.Helper()
	return m.StartAgentBy(tb, Program(tb), nil, name, secretFile, more)
}

// StartAgentBy is like the package-level StartAgentBy, but runs the agent under m.
func (m *Manager) StartAgentBy(tb testing.TB, program string, host *Host, name, secretFile string, more Settings) *Agent {
	tb.Helper()
	return startAgent(tb, &Agent{Name: name, tb: tb, host: host, manager: m, Program: program}, secretFile, more)
}

// Restart restarts the agent like `systemctl restart`, and waits until it reports that it is ready. The agent must
// have a Manager.
func (a *Agent) Restart() {
	a.tb.Helper()
	a.manager.restart(a)
}

// KillAndRestart is like Restart, but stops the agent with SIGKILL to simulate a crash.
func (a *Agent) KillAndRestart() {
	a.tb.Helper()
	a.manager.killAndRestart(a)
}

func (m *Manager) start(a *Agent) {
	m.tb.Helper()
	m.catchUp()
	ready := m.Heard("READY=1")
	program, args := a.commandLine()
	onHost := command(context.Background(), a.host, program, args...)
	a.run(m.command(context.Background(), onHost.Path, onHost.Args[1:]...))
	wait.For(m.tb, a.Name+" to be ready", func() error {
		if a.Exited() {
			m.tb.Fatalf("agent %s ended: %v", a.Name, a.err)
		}
		if m.Heard("READY=1") == ready {
			return errors.New("it has not said so")
		}
		return nil
	})
}

func (m *Manager) restart(a *Agent) {
	m.tb.Helper()
	a.Stop()
	m.start(a)
}

func (m *Manager) killAndRestart(a *Agent) {
	m.tb.Helper()
	a.Kill()
	m.start(a)
}
