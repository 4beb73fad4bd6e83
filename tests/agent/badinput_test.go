package agent

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// disk is a small tmpfs in its own mount namespace. Only commands started with prefix can see it.
type disk struct {
	dir    string
	prefix []string // command prefix that enters the namespace
}

// newDisk mounts a disk of the given size until the test ends.
func newDisk(t *testing.T, kilobytes int) disk {
	t.Helper()
	lab.NeedRoot(t)
	lab.NeedTools(t, "unshare", "nsenter", "mount")
	dir, err := os.MkdirTemp("", "sspdisk")
	if err != nil {
		t.Fatal(err)
	}

	// The shell keeps the namespace until its standard input ends.
	holder := exec.Command("unshare", "--mount", "--propagation", "private", "sh", "-c",
		fmt.Sprintf("mount -t tmpfs -o size=%dk none %s && echo mounted && exec cat", kilobytes, dir))
	stdin, err := holder.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := holder.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}

	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = stdin.Close()
		_ = holder.Wait()
		_ = os.RemoveAll(dir)
	})

	if _, err := io.ReadFull(stdout, make([]byte, len("mounted"))); err != nil {
		lab.Skip(t, "may not mount a tmpfs here")
	}
	return disk{dir, []string{"nsenter", "--target", fmt.Sprint(holder.Process.Pid), "--mount", "--"}}
}

// run runs a command in the disk's mount namespace.
func (d disk) run(t *testing.T, args ...string) {
	t.Helper()
	all := append(append([]string{}, d.prefix...), args...)
	if out, err := exec.Command(all[0], all[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("run %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// fill uses up all free space on the disk.
func (d disk) fill(t *testing.T) {
	t.Helper()
	d.run(t, "sh", "-c", "cat /dev/zero > "+d.dir+"/filler 2>/dev/null; true")
}

// free deletes the file that fill wrote.
func (d disk) free(t *testing.T) {
	t.Helper()
	d.run(t, "rm", d.dir+"/filler")
}

// soloAgent is a standalone agent that listens on a random loopback port.
type soloAgent struct {
	*client.Client
	dir, config string
	prefix      []string
	cmd         *exec.Cmd
	output      *lab.Buffer
	gone        chan struct{}
	err         error // result of cmd.Wait; valid once gone is closed
}

// newSolo writes an agent's configuration but does not start it. prefix is prepended to its command line.
func newSolo(t *testing.T, prefix []string, more lab.Settings) *soloAgent {
	t.Helper()
	dir, err := os.MkdirTemp("", "sspsolo") // t.TempDir may be too long for a socket path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })

	a := &soloAgent{dir: dir, config: filepath.Join(dir, "serialspan.yaml"), prefix: prefix}
	socket := filepath.Join(dir, "agent.sock")
	text := lab.AgentConfig(t, "solo", lab.Settings{
		"node":    lab.Settings{"name": "solo", "state_dir": filepath.Join(dir, "state")},
		"cluster": lab.Settings{"secret_file": lab.NewSecret(t)},
		"mesh":    lab.Settings{"listen": "127.0.0.1:0", "lan": false},
		"control": lab.Settings{"socket": socket, "link_dirs": []string{dir}},
	}, more)
	if err := os.WriteFile(a.config, text, 0o600); err != nil {
		t.Fatal(err)
	}
	a.Client = client.New(client.Config{Socket: socket})
	return a
}

// begin starts the agent without waiting for it to be ready.
func (a *soloAgent) begin(t *testing.T) {
	t.Helper()
	all := append(append([]string{}, a.prefix...), lab.Program(t), "agent", "--config", a.config)
	a.cmd, a.output, a.gone = exec.Command(all[0], all[1:]...), &lab.Buffer{}, make(chan struct{})
	a.cmd.Stdout, a.cmd.Stderr = a.output, a.output
	if err := a.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func(cmd *exec.Cmd, gone chan struct{}) {
		a.err = cmd.Wait()
		close(gone)
	}(a.cmd, a.gone)
	t.Cleanup(func() {
		a.stop(t)
		if t.Failed() {
			t.Logf("log of the agent:\n%s", withoutGETRequests(a.output.String()))
		}
	})
}

// withoutGETRequests removes the lines about GET requests from a log.
func withoutGETRequests(log string) string {
	var kept strings.Builder
	for line := range strings.Lines(log) {
		if !strings.Contains(line, `request="GET `) {
			kept.WriteString(line)
		}
	}
	return kept.String()
}

// start starts the agent and returns when its control socket answers.
func (a *soloAgent) start(t *testing.T) {
	t.Helper()
	a.begin(t)
	wait.For(t, "the control socket", func() error {
		select {
		case <-a.gone:
			t.Fatalf("the agent ended: %v", a.err)
		default:
		}
		_, err := a.Status(t.Context())
		return err
	})
}

// stop sends SIGTERM and checks that the agent exits with status 0. Calling it again does nothing.
func (a *soloAgent) stop(t *testing.T) {
	t.Helper()
	if a.cmd == nil {
		return
	}
	select {
	case <-a.gone: // already exited; the test checks the exit status itself
	default:
		_ = a.cmd.Process.Signal(unix.SIGTERM)
		if <-a.gone; a.err != nil {
			t.Errorf("the agent exited with %v after SIGTERM, want status 0", a.err)
		}
	}
	a.cmd = nil
}

// wantProblem waits until status reports a problem that contains all the words.
func (a *soloAgent) wantProblem(t *testing.T, words ...string) {
	t.Helper()
	wait.For(t, fmt.Sprintf("a problem with %q", words), func() error {
		problems, err := a.problems(t)
		for _, p := range problems {
			if hasAll(p, words) {
				t.Log(p)
				return nil
			}
		}
		return fmt.Errorf("problems are %q, %v", problems, err)
	})
}

func (a *soloAgent) problems(t *testing.T) ([]string, error) {
	status, err := a.Status(t.Context())
	return status.Problems, err
}

func hasAll(text string, words []string) bool {
	for _, w := range words {
		if !strings.Contains(text, w) {
			return false
		}
	}
	return true
}

// TestFullDisk fills the disk that holds the state directory. The agent must keep working, report the problem, and
// keep its identity across a restart.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	disk := newDisk(t, 64)
	device := lab.NewTTY(t)
	a := newSolo(t, disk.prefix, lab.Settings{
		"node":    lab.Settings{"name": "solo", "state_dir": filepath.Join(disk.dir, "state")},
		"devices": lab.Device("solo-stick", device.Path),
	})
	a.start(t)
	observe.WaitDeviceState(t, a.Client, "solo-stick", client.DeviceAvailable)
	before, err := a.Status(t.Context())
	if err != nil || len(before.Problems) > 0 {
		t.Fatalf("problems at startup = %q, %v; want none", before.Problems, err)
	}

	disk.fill(t)
	link := filepath.Join(a.dir, "stick")
	if _, err := a.Attach(t.Context(), client.AttachmentSpec{Device: "solo-stick", PTY: client.File{Link: link}}); err != nil {
		t.Fatalf("attach on a full disk: %v", err)
	}
	a.wantProblem(t, "state directory", "from the command line are lost", "no space left on device")
	app := lab.OpenTTY(t, link)
	observe.WaitAttachment(t, a.Client, link, client.AttachmentConnected)
	lab.Exchange(t, app, device, 4<<10)
	if err := app.Close(); err != nil {
		t.Fatal(err)
	}

	a.stop(t)
	a.start(t)
	a.wantProblem(t, "state directory", "epoch", "no space left on device")
	after, err := a.Status(t.Context())
	if err != nil || after.ID != before.ID {
		t.Errorf("identity after the restart = %v, %v; want %v", after.ID, err, before.ID)
	}
	a.stop(t)

	disk.free(t)
	a.start(t)
	if problems, err := a.problems(t); err != nil || len(problems) > 0 {
		t.Errorf("problems after freeing space = %q, %v; want none", problems, err)
	}
}

// TestReadOnlyDisk checks that an agent starts on a read-only disk only if its identity is already stored there.
func TestReadOnlyDisk(t *testing.T) {
	t.Parallel()
	disk := newDisk(t, 256)
	a := newSolo(t, disk.prefix, lab.Settings{"node": lab.Settings{"name": "solo", "state_dir": filepath.Join(disk.dir, "state")}})
	a.start(t)
	before, err := a.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	a.stop(t)

	disk.run(t, "mount", "-o", "remount,ro", disk.dir)
	a.start(t)
	a.wantProblem(t, "state directory", "epoch", "read-only file system")
	if after, err := a.Status(t.Context()); err != nil || after.ID != before.ID {
		t.Errorf("identity after the restart = %v, %v; want %v", after.ID, err, before.ID)
	}
	a.stop(t)

	// Without a stored identity, the agent must refuse to start.
	disk.run(t, "mount", "-o", "remount,rw", disk.dir)
	disk.run(t, "rm", "-r", filepath.Join(disk.dir, "state"))
	disk.run(t, "mount", "-o", "remount,ro", disk.dir)
	a.begin(t)
	a.wantEnd(t, "state directory", filepath.Join(disk.dir, "state"), "read-only file system")
}

// wantEnd waits for the agent to exit with an error. Its last line of output must contain all the words.
func (a *soloAgent) wantEnd(t *testing.T, words ...string) {
	t.Helper()
	timer := time.NewTimer(wait.Limit)
	defer timer.Stop()
	select {
	case <-a.gone:
	case <-timer.C:
		_ = a.cmd.Process.Kill()
		<-a.gone
		t.Fatalf("the agent is still running, want it to exit with an error containing %q", words)
	}

	var exit *exec.ExitError
	if !errors.As(a.err, &exit) || exit.ExitCode() < 1 {
		t.Errorf("the agent exited with %v, want a non-zero exit status", a.err)
	}

	text := strings.TrimSpace(a.output.String())
	last := text[strings.LastIndexByte(text, '\n')+1:]
	if t.Log(last); !hasAll(last, words) || strings.Contains(text, "goroutine ") {
		t.Errorf("last line of output = %q, want it to contain %q, and no stack trace", last, words)
	}
}

// TestCannotStart checks that each startup failure is reported in one line that names the cause.
func TestCannotStart(t *testing.T) {
	t.Parallel()
	running := newSolo(t, nil, nil)
	running.start(t)
	status, err := running.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	for _, test := range []struct {
		name  string
		more  lab.Settings
		words []string
	}{
		{"UDP port taken", lab.Settings{"mesh": lab.Settings{"listen": status.Listen}}, []string{status.Listen, "already in use", "mesh.listen"}},
		{"state directory taken", lab.Settings{"node": lab.Settings{"name": "solo", "state_dir": filepath.Join(running.dir, "state")}},
			[]string{filepath.Join(running.dir, "state"), "another agent", "node.state_dir"}},
		{"socket taken", lab.Settings{"control": lab.Settings{"socket": filepath.Join(running.dir, "agent.sock")}}, []string{"is already running on this host", "named " + status.Node}},
		{"state directory is a file", lab.Settings{"node": lab.Settings{"name": "solo", "state_dir": running.config}}, []string{"state directory", running.config, "not a directory"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := newSolo(t, nil, test.more)
			a.begin(t)
			a.wantEnd(t, test.words...)
		})
	}

	if _, err := running.Status(t.Context()); err != nil {
		t.Errorf("status of the first agent: %v", err)
	}
}

// TestDeviceIsPlainFile points a device rule at a regular file. The agent must report a problem and leave the file
// unchanged.
func TestDeviceIsPlainFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "ttyFile")
	if err := os.WriteFile(file, []byte("letters"), 0o600); err != nil {
		t.Fatal(err)
	}
	a := newSolo(t, nil, lab.Settings{"devices": lab.Device("solo-stick", file)})
	a.start(t)
	a.wantProblem(t, "serialspan.yaml:", "devices.rules", file, "not a tty")
	if text, err := os.ReadFile(file); err != nil || string(text) != "letters" {
		t.Errorf("file content = %q, %v; want letters", text, err)
	}
}

// TestNoDescriptors exhausts the agent's file descriptors. A new attachment must fail with a clear error, an open
// session must continue, and the agent must recover once descriptors are free.
func TestNoDescriptors(t *testing.T) {
	t.Parallel()
	const limit = 60
	lab.NeedTools(t, "prlimit")
	device, more := lab.NewTTY(t), lab.NewTTY(t)
	rules := []lab.Settings{
		{"match": lab.Settings{"path": device.Path}, "name": "solo-stick", "line": "115200n81"},
		{"match": lab.Settings{"path": more.Path}, "name": "solo-more", "line": "115200n81"},
	}
	a := newSolo(t, []string{"prlimit", fmt.Sprintf("--nofile=%d:%d", limit, limit), "--"},
		lab.Settings{"devices": lab.Settings{"publish": "listed", "rules": rules}})
	a.start(t)
	observe.WaitDeviceState(t, a.Client, "solo-stick", client.DeviceAvailable)
	observe.WaitDeviceState(t, a.Client, "solo-more", client.DeviceAvailable)

	link, other := filepath.Join(a.dir, "stick"), filepath.Join(a.dir, "more")
	if _, err := a.Attach(t.Context(), client.AttachmentSpec{Device: "solo-stick", PTY: client.File{Link: link}}); err != nil {
		t.Fatal(err)
	}
	app := lab.OpenTTY(t, link)
	a.waitAttachment(t, link, client.AttachmentConnected, "")

	held := a.exhaust(t, limit)
	lab.Exchange(t, app, device, 4<<10) // an open session needs no new descriptors

	// Free one descriptor, which is enough for a control connection but not for a PTY.
	_ = held[0].Close()
	var refused *client.Error
	status, err := a.Attach(t.Context(), client.AttachmentSpec{Device: "solo-more", PTY: client.File{Link: other}})
	switch {
	case errors.As(err, &refused):
		t.Log(err)
		if !strings.Contains(refused.Text, "too many open files") {
			t.Errorf("attach without a descriptor: %v", err)
		}
	case err != nil:
		t.Fatal(err)
	default:
		t.Log(status.State, status.Error)
		a.waitAttachment(t, other, client.AttachmentFailed, "too many open files")
	}
	lab.Exchange(t, app, device, 4<<10)

	for _, conn := range held {
		_ = conn.Close()
	}
	if err != nil { // the agent rejected the attachment, so create it again
		wait.For(t, "an attachment when there are descriptors again", func() error { // the agent closes the connections asynchronously
			_, err := a.Attach(t.Context(), client.AttachmentSpec{Device: "solo-more", PTY: client.File{Link: other}})
			return err
		})
	}

	a.waitAttachment(t, other, client.AttachmentReady, "")
	second := lab.OpenTTY(t, other)
	a.waitAttachment(t, other, client.AttachmentConnected, "")
	lab.Exchange(t, second, more, 4<<10)
	lab.Exchange(t, app, device, 4<<10)

	// A state file write may have failed in the meantime. It is reported as a problem until the agent retries.
	wait.For(t, "no problem", func() error {
		problems, err := a.problems(t)
		if len(problems) > 0 {
			return fmt.Errorf("problems are %q", problems)
		}
		return err
	})
}

// exhaust holds connections to the control socket until the agent has no
// descriptor left.
func (a *soloAgent) exhaust(t *testing.T, limit int) (held []net.Conn) {
	t.Helper()
	t.Cleanup(func() {
		for _, conn := range held {
			_ = conn.Close()
		}
	})
	wait.For(t, "the descriptors to be used up", func() error {
		open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", a.cmd.Process.Pid))
		if err != nil || len(open) >= limit {
			return err
		}
		conn, err := net.Dial("unix", a.Socket())
		if err != nil {
			t.Fatal(err)
		}
		held = append(held, conn)
		return fmt.Errorf("%d are open", len(open))
	})
	return held
}

// observe.WaitAttachment waits until the attachment at where has the given state and an error that contains word.
func (a *soloAgent) waitAttachment(t *testing.T, where string, state client.AttachmentState, word string) {
	t.Helper()
	wait.For(t, fmt.Sprintf("%s to be %s", where, state), func() error {
		all, err := a.Attachments(t.Context())
		for _, at := range all {
			if at.Where == where && at.State == state && strings.Contains(at.Error, word) {
				return nil
			}
		}
		return fmt.Errorf("attachments are %+v, %v", all, err)
	})
}
