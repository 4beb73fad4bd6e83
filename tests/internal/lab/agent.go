package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	// stopTime is how long an agent may take to exit after SIGTERM.
	stopTime = 10 * time.Second
	// logTail is how much of a log is printed when a test fails, in bytes.
	logTail = 16 << 10
)

// Settings is an agent configuration, with the keys in configs/REFERENCE.md. It is written to the file as JSON,
// which is valid YAML.
type Settings map[string]any

// Agent is one running agent.
type Agent struct {
	// Name is the node name. Dir holds the agent's configuration, state, control socket and log.
	Name, Dir string
	// PID is the agent's process ID, or 0 after Stop or Kill.
	PID int
	// Program is the binary used for the agent and for Run. Change it and restart the agent to simulate an
	// upgrade.
	Program string

	tb      testing.TB
	host    *Host    // nil for the test's own network namespace
	manager *Manager // optional
	exited  chan struct{}
	err     error // the process's exit error; valid once exited is closed

	startCommand func(*exec.Cmd) error // defaults to (*exec.Cmd).Start
	wrapper      []string              // optional prefix for the command line
}

// NewSecret creates a cluster with `serialspan init`, and returns the path of its secret file.
func NewSecret(tb testing.TB) string {
	tb.Helper()
	return NewSecretBy(tb, Program(tb))
}

// NewSecretBy is like NewSecret, but uses the given binary.
func NewSecretBy(tb testing.TB, program string) string {
	tb.Helper()
	dir := tb.TempDir()
	out, err := exec.Command(program, "init", "--dir", dir, "--name", "founder").CombinedOutput()
	if err != nil {
		tb.Fatalf("serialspan init: %v\n%s", err, out)
	}
	return filepath.Join(dir, "cluster.secret")
}

// Device returns a "devices" section that publishes the device at path.
func Device(name, path string) Settings {
	return Settings{
		"publish": "listed",
		"rules":   []Settings{{"match": Settings{"path": path}, "name": name, "line": "115200n81"}},
	}
}

// StartAgent starts an agent on host, or locally if host is nil, and waits until its control socket responds. The
// agent gets its own state directory and listens on ":51821". Settings in more are merged over these defaults. The
// agent is stopped with SIGTERM when the test ends.
func StartAgent(tb testing.TB, host *Host, name, secretFile string, more Settings) *Agent {
	tb.Helper()
	program := Program(tb)
	if host != nil && host.program != "" {
		program = host.program
	}
	return StartAgentBy(tb, program, host, name, secretFile, more)
}

// StartAgentBy is like StartAgent, but uses the given binary, such as one from an earlier release.
func StartAgentBy(tb testing.TB, program string, host *Host, name, secretFile string, more Settings) *Agent {
	tb.Helper()
	return startAgent(tb, &Agent{Name: name, tb: tb, host: host, Program: program}, secretFile, more)
}

func startAgent(tb testing.TB, a *Agent, secretFile string, more Settings) *Agent {
	tb.Helper()
	a.Dir = shortDir(tb)
	name := a.Name
	settings := Settings{
		"node":    Settings{"name": name, "state_dir": filepath.Join(a.Dir, "state")},
		"cluster": Settings{"secret_file": secretFile},
		"mesh":    Settings{"listen": ":51821", "lan": false}, // no LAN discovery, because tests count datagrams
		"devices": Settings{"publish": "listed"},
		"control": Settings{"socket": a.Socket(), "link_dirs": []string{a.Dir}},
		"log":     Settings{"level": "debug"},
	}
	for key, value := range more {
		merge(settings, key, value)
	}

	text, err := json.MarshalIndent(settings, "", "  ")
	if err == nil {
		err = os.WriteFile(a.config(), append(text, '\n'), 0o600)
	}
	if err != nil {
		tb.Fatalf("write configuration of %s: %v", name, err)
	}

	tb.Cleanup(func() {
		a.Stop()
		if tb.Failed() {
			tb.Logf("log of agent %s:\n%s", a.Name, tail(a.Log()))
		}
	})
	a.Start()
	a.WaitControl()
	return a
}

// WaitControl waits until the control socket responds.
func (a *Agent) WaitControl() {
	a.tb.Helper()
	wait.For(a.tb, "the control socket of "+a.Name, func() error {
		if a.Exited() {
			a.tb.Fatalf("agent %s ended: %v", a.Name, a.err)
		}
		// Use a request that older releases also support, because the benchmarks run them.
		_, err := a.Client().Attachments(a.tb.Context())
		return err
	})
}

func merge(settings Settings, key string, value any) {
	old, both := settings[key].(Settings)
	added, isMap := value.(Settings)
	if !both || !isMap {
		settings[key] = value
		return
	}
	maps.Copy(old, added)
}

// shortDir returns a temporary directory whose path is short enough for a UNIX socket (at most 108 bytes).
func shortDir(tb testing.TB) string {
	tb.Helper()
	dir, err := os.MkdirTemp("", "ssp")
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func (a *Agent) config() string { return filepath.Join(a.Dir, "serialspan.yaml") }

// Socket is the path of the control socket.
func (a *Agent) Socket() string { return filepath.Join(a.Dir, "agent.sock") }

// Host returns the agent's host, or nil if it runs locally.
func (a *Agent) Host() *Host { return a.host }

// Client returns a client of the agent.
func (a *Agent) Client() *client.Client { return client.New(client.Config{Socket: a.Socket()}) }

// Log returns the agent's log so far.
func (a *Agent) Log() string {
	text, _ := os.ReadFile(filepath.Join(a.Dir, "log"))
	return string(text)
}

// Start restarts an agent after Stop or Kill, with the same files. It does not wait for the control socket.
func (a *Agent) Start() {
	a.tb.Helper()
	if a.manager != nil {
		a.manager.start(a)
		return
	}
	program, args := a.commandLine()
	if a.host != nil && a.host.program != "" {
		program, args = a.host.inKubeSpan(program, args)
	}
	if a.host != nil && a.host.sysfs != "" {
		program, args = a.host.withSysfs(program, args)
	}
	cmd := command(context.Background(), a.host, program, args...)
	cmd.Env = append(os.Environ(), "SERIALSPAN_CONFIG=")
	a.run(cmd)
}

// run starts cmd as the agent's process, with its output appended to the log.
func (a *Agent) run(cmd *exec.Cmd) {
	a.tb.Helper()
	log, err := os.OpenFile(filepath.Join(a.Dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		a.tb.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = log, log
	if a.startCommand == nil {
		a.startCommand = (*exec.Cmd).Start
	}
	if err := a.startCommand(cmd); err != nil {
		a.tb.Fatalf("start agent %s: %v", a.Name, err)
	}
	_ = log.Close() // the child has its own descriptor

	exited := make(chan struct{})
	a.PID, a.exited = cmd.Process.Pid, exited
	go func() {
		a.err = cmd.Wait()
		close(exited)
	}()
}

func (a *Agent) commandLine() (program string, args []string) {
	all := slices.Concat(a.wrapper, []string{a.Program, "agent", "--config", a.config()})
	return all[0], all[1:]
}

func command(ctx context.Context, host *Host, program string, args ...string) *exec.Cmd {
	if host != nil {
		return host.Command(ctx, program, args...)
	}
	return exec.CommandContext(ctx, program, args...)
}

// tail returns the end of a log, without the GET requests caused by polling.
func tail(text string) string {
	var kept strings.Builder
	for line := range strings.Lines(text) {
		if !strings.Contains(line, `msg="control request" request="GET `) {
			kept.WriteString(line)
		}
	}
	if text = kept.String(); len(text) > logTail {
		text = "[…]" + text[len(text)-logTail:]
	}
	return text
}

// Exited reports whether the process has ended.
func (a *Agent) Exited() bool {
	select {
	case <-a.exited:
		return true
	default:
		return false
	}
}

// Stop sends SIGTERM, and fails the test unless the agent exits with status 0 within stopTime. It does nothing if
// the agent is already stopped.
func (a *Agent) Stop() {
	a.tb.Helper()
	if a.PID == 0 {
		return
	}
	_ = unix.Kill(a.PID, unix.SIGTERM)
	if !a.left(stopTime) {
		a.tb.Errorf("agent %s is still running %v after SIGTERM; its goroutines are in the log", a.Name, stopTime)
		_ = unix.Kill(a.PID, unix.SIGQUIT)
		if !a.left(stopTime) {
			_ = unix.Kill(a.PID, unix.SIGKILL)
			<-a.exited
		}
	} else if a.err != nil {
		a.tb.Errorf("agent %s exited with an error: %v", a.Name, a.err)
	}
	a.PID = 0
}

// Kill stops the agent with SIGKILL, to simulate a crash or power failure.
func (a *Agent) Kill() {
	_ = unix.Kill(a.PID, unix.SIGKILL)
	<-a.exited
	a.PID = 0
}

// Stall suspends the agent with SIGSTOP, to simulate a frozen host, and waits until it has stopped. Call resume to
// let it continue.
func (a *Agent) Stall() (resume func()) {
	a.tb.Helper()
	pid := a.PID
	if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
		a.tb.Fatalf("stall agent %s: %v", a.Name, err)
	}
	var info unix.Siginfo
	_ = unix.Waitid(unix.P_PID, pid, &info, unix.WSTOPPED|unix.WNOWAIT, nil)
	return func() { _ = unix.Kill(pid, unix.SIGCONT) }
}

func (a *Agent) left(within time.Duration) bool {
	timer := time.NewTimer(within)
	defer timer.Stop()
	select {
	case <-a.exited:
		return true
	case <-timer.C:
		return false
	}
}

// Run runs a client command against the agent and returns its standard output. On failure, the error includes its
// standard error.
func (a *Agent) Run(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit)
	defer cancel()
	cmd := command(ctx, a.host, a.Program, append(args, "--socket", a.Socket())...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("serialspan %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(stderr.String()))
	}
	return stdout.String(), nil
}

// MustRun is like Run, but fails the test on error.
func (a *Agent) MustRun(args ...string) string {
	a.tb.Helper()
	out, err := a.Run(args...)
	if err != nil {
		a.tb.Fatalf("on %s: %v", a.Name, err)
	}
	return out
}

// WaitDevice waits until the agent resolves the device and finds it available.
func (a *Agent) WaitDevice(device string) time.Duration {
	a.tb.Helper()
	return wait.For(a.tb, fmt.Sprintf("device %s on %s", device, a.Name), a.CheckDevice(device))
}

// CheckDevice returns the condition that WaitDevice polls, for use with a custom timeout.
func (a *Agent) CheckDevice(device string) func() error {
	return func() error {
		r, err := a.Client().Resolve(a.tb.Context(), device)
		if err == nil && r.Device.State != client.DeviceAvailable {
			err = fmt.Errorf("state is %s (%s)", r.Device.State, r.Device.Detail)
		}
		return err
	}
}

// WaitAttachment waits until the attachment at where (a link path or IP:PORT) reaches the given state.
func (a *Agent) WaitAttachment(where string, state client.AttachmentState) time.Duration {
	a.tb.Helper()
	return wait.For(a.tb, fmt.Sprintf("attachment %s on %s to be %s", where, a.Name, state), a.CheckAttachment(where, state))
}

// CheckAttachment returns the condition that WaitAttachment polls, for use with a custom timeout.
func (a *Agent) CheckAttachment(where string, state client.AttachmentState) func() error {
	return func() error {
		all, err := a.Client().Attachments(a.tb.Context())
		if err != nil {
			return err
		}
		for _, at := range all {
			if at.Where == where && at.State == state {
				return nil
			}
		}
		return fmt.Errorf("attachments are %+v", all)
	}
}

// ResidentMemory returns VmRSS of the agent in bytes.
func (a *Agent) ResidentMemory() (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", a.PID))
	if err != nil {
		return 0, fmt.Errorf("read memory of agent %s: %w", a.Name, err)
	}
	for line := range strings.Lines(string(text)) {
		var kilobytes int64
		if n, _ := fmt.Sscanf(line, "VmRSS: %d kB", &kilobytes); n == 1 {
			return kilobytes << 10, nil
		}
	}
	return 0, errors.New("read memory of agent " + a.Name + ": no VmRSS")
}
