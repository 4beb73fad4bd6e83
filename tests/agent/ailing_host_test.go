package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// stallLog restarts an agent with a full pipe as its log, and returns the pipe's only reader.
func stallLog(t *testing.T, a *lab.Agent) *os.File {
	t.Helper()
	a.Stop()
	path := filepath.Join(a.Dir, "log")
	if err := errors.Join(os.Remove(path), unix.Mkfifo(path, 0o600)); err != nil {
		t.Fatal(err)
	}
	defer os.Remove(path) // otherwise Agent.Log would block while reading the FIFO

	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	for err == nil {
		_, err = unix.Write(fd, make([]byte, 4096))
	}
	if !errors.Is(err, unix.EAGAIN) {
		t.Fatal(err)
	}

	reader := os.NewFile(uintptr(fd), path)
	t.Cleanup(func() { reader.Close() })
	a.Start()
	a.WaitControl()
	return reader
}

// stalledDisk blocks each system call with which an agent syncs, renames or deletes a file.
type stalledDisk struct{ strace *lab.Process }

func stallDisk(t *testing.T, a *lab.Agent) stalledDisk {
	t.Helper()
	const calls = "/^(fsync|fdatasync|rename|unlink)"
	d := stalledDisk{lab.Run(t, nil, "strace", "-f", "-y", "-p", strconv.Itoa(a.PID), "-e", "signal=none", "-e", "trace="+calls, "-e", "inject="+calls+":delay_enter=1000s")}
	d.await(t, "attached")
	return d
}

// await waits until strace prints a text, such as the name of a file whose write it has blocked.
func (d stalledDisk) await(t *testing.T, text string) {
	t.Helper()
	wait.Until(t, "strace to print "+text, func() bool { return strings.Contains(d.strace.Output(), text) })
}

func (d stalledDisk) recover() { _ = unix.Kill(d.strace.PID, unix.SIGKILL) }

// awaitCodeCount waits until the status has this many problems or notes with the code.
func awaitCodeCount(t *testing.T, c *client.Client, code problem.Code, want int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	wait.For(t, fmt.Sprint(want, " times ", code), wait.Every(200*time.Millisecond, func() error {
		answer, err := c.StatusAnswer(ctx)
		all, have := append(answer.Status.ProblemDetails, answer.Status.Notes...), 0
		for _, p := range all {
			if p.Code == code {
				have++
			}
		}
		if err == nil && have != want {
			err = fmt.Errorf("status has %+v", all)
		}
		return err
	}))
}

// TestAilingHosts blocks the logs and disks of both hosts, with a write stuck in each component that stores state.
// Sessions must still open and resume, and status must still respond.
func TestAilingHosts(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "strace")
	network, secret, links := lab.NewNetwork(t, "owner", "consumer"), lab.NewSecret(t), t.TempDir()
	devices := map[string]*lab.TTY{}
	var rules, attachments []lab.Settings
	for _, name := range []string{"lock", "meter", "furnace", "spare"} {
		devices[name] = lab.NewTTY(t)
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": devices[name].Path}, "name": name, "hold": "2m", "max_stale": "2m", "history": "64kB", "keep_history": true})
		attachments = append(attachments, lab.Settings{"device": name, "pty": filepath.Join(links, name)})
	}

	owner := lab.StartAgent(t, network.Host("owner"), "owner", secret, lab.Settings{"devices": lab.Settings{"rules": rules}})
	ownerLog := stallLog(t, owner)
	consumer := lab.StartAgent(t, network.Host("consumer"), "consumer", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{owner.Host().Addr.String() + ":51821"}}, "attachments": attachments[:3],
	})
	stallLog(t, consumer)

	open := func(name string) *os.File {
		consumer.WaitDevice(name)
		link := filepath.Join(links, name)
		wait.For(t, "the link "+link, func() error { return unix.Access(link, unix.F_OK) })
		app := lab.OpenTTY(t, link)
		consumer.WaitAttachment(link, client.AttachmentConnected)
		lab.Exchange(t, app, devices[name], 1000)
		return app
	}
	edit := func(a *lab.Agent, from, to string) {
		path := filepath.Join(a.Dir, "serialspan.yaml")
		text, err := os.ReadFile(path)
		if err = errors.Join(err, os.WriteFile(path, []byte(strings.Replace(string(text), from, to, 1)), 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	lock := open("lock")

	disks := map[*lab.Agent]stalledDisk{owner: stallDisk(t, owner), consumer: stallDisk(t, consumer)}
	open("meter")
	disks[owner].await(t, "meter.history")
	edit(owner, `"spare"`, `"renamed"`)
	disks[owner].await(t, "spare.history")
	for a, disk := range disks {
		edit(a, `"publish"`, `"default_allow": "none", "publish"`)
		disk.await(t, "access.json")
		edit(a, `"default_allow": "none", `, "")
	}
	lab.Run(t, consumer.Host(), consumer.Program, "attach", "meter", "--tcp", "127.0.0.1:7000", "--socket", consumer.Socket())
	disks[consumer].await(t, "attachments")
	for a := range disks {
		awaitCodeCount(t, a.Client(), problem.StateNotWritten, 1)
	}

	open("furnace")
	mend := network.Cut(t, owner.Host(), lab.Drop)
	_, _ = lock.WriteString("!") // an idle session may not notice the cut; an error shows in the read below
	lab.Pass(t, 6*time.Second)
	mend()
	_ = devices["lock"].SetDeadline(time.Now().Add(wait.Limit))
	if _, err := io.ReadFull(devices["lock"], make([]byte, 1)); err != nil {
		t.Fatalf("read the byte from the outage: %v", err)
	}
	lab.Exchange(t, lock, devices["lock"], 1000)
	wait.Until(t, "the session to resume", func() bool {
		all, _ := consumer.Client().Sessions(t.Context())
		return slices.ContainsFunc(all, func(s client.Session) bool { return s.Device == "lock" && s.Resumed > 0 && s.Gaps == 0 })
	})

	ownerLog.Close()
	awaitCodeCount(t, owner.Client(), problem.NoteLogDropped, 1)
	lab.Exchange(t, lock, devices["lock"], 1000)

	for a, disk := range disks {
		disk.recover()
		awaitCodeCount(t, a.Client(), problem.StateNotWritten, 0)
	}
	consumer.WaitDevice("renamed")
	consumer.Stop() // the agent must stop even though writes to its log still block
	if text, err := os.ReadFile(filepath.Join(consumer.Dir, "state", "opened.json")); !strings.Contains(string(text), "furnace") {
		t.Errorf("the open during the stall was not saved: %s, %v", text, err)
	}
}

// A host boots twice from the same state, as on an overlay root. A restart that keeps the state dismisses the note.
func TestAilingOverlayRoot(t *testing.T) {
	t.Parallel()
	network, secret := lab.NewNetwork(t, "server", "pi"), lab.NewSecret(t)
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{"devices": lab.Device("meter", lab.NewTTY(t).Path)})
	pi := lab.StartAgent(t, network.Host("pi"), "pi", secret, lab.Settings{"cluster": lab.Settings{"join": []string{server.Host().Addr.String() + ":51821"}}})
	boot := func(script string, notes int) {
		t.Helper()
		pi.Stop()
		if out, err := exec.Command("sh", "-ec", `cd "$0"; `+script, pi.Dir).CombinedOutput(); err != nil {
			t.Fatalf("run %q: %v: %s", script, err, out)
		}
		pi.Start()
		pi.WaitDevice("meter")
		awaitCodeCount(t, pi.Client(), problem.NoteStateOutdated, notes)
	}

	boot("cp -a state lower", 0)
	boot("rm -r state; cp -a lower state", 1)
	boot("true", 0)
}

// The state is on tmpfs, which doctor mentions without failing. The agent does not prevent a read-only remount.
func TestAilingStateOnTmpfs(t *testing.T) {
	t.Parallel()
	disk := newDisk(t, 256)
	a := newSolo(t, disk.prefix, lab.Settings{"node": lab.Settings{"name": "solo", "state_dir": filepath.Join(disk.dir, "state")}})
	a.start(t)
	disk.run(t, "sh", "-ec", `out=$("$0" doctor --config "$1"); echo "$out" | grep tmpfs`, lab.Program(t), a.config)
	wait.For(t, "a remount between two writes", func() error {
		return exec.Command(disk.prefix[0], append(disk.prefix[1:], "mount", "-o", "remount,ro", disk.dir)...).Run()
	})
}

func TestAilingKernelLimits(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	// Both limits apply only within the agent's own namespaces.
	for limit, script := range map[string]string{
		"kernel.pty.max":              "exec 9<>/dev/ptmx",
		"fs.inotify.max_user_watches": "echo 0 >/proc/sys/user/max_inotify_watches",
	} {
		script = "mount -t devpts -o newinstance,ptmxmode=666,max=1 pts /dev/pts; mount --bind /dev/pts/ptmx /dev/ptmx; " + script + `; exec "$@"`
		a := newSolo(t, []string{"unshare", "--user", "--map-root-user", "--mount", "sh", "-ec", script, "sh"},
			lab.Settings{"attachments": []lab.Settings{{"device": "meter", "pty": filepath.Join(t.TempDir(), "tty")}}})
		a.start(t)
		a.wantProblem(t, "has been reached", limit)
	}
}

// A service manager repeats a failed start, so a wrong control.group must fail before the first write.
func TestAilingControlGroup(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "setpriv")
	for group, cause := range map[string]string{"no-such-group": "does not exist", "54321": "belongs to"} {
		a := newSolo(t, []string{"setpriv", "--bounding-set", "-chown", "env", "SERIALSPAN_CONTROL_GROUP=" + group}, nil)
		a.begin(t)
		a.wantEnd(t, "control.group", cause)
		if _, err := os.Stat(filepath.Join(a.dir, "state")); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("group %s: the state directory was created (%v)", group, err)
		}
	}
}
