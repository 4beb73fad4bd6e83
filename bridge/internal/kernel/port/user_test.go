//go:build !portable

package port_test

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestLook: Look and Open give the same reason why a port can't be opened.
func TestLook(t *testing.T) {
	_, path := stick(t)
	if err := port.Look(path); err != nil {
		t.Errorf("Look at a free tty = %v, want nil", err)
	}

	holder := exec.Command(os.Args[0], "-test.run", "^TestRealHold$", "-tty", path, "-hold", "flock")
	out, err := holder.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the pipe", out)
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = holder.Wait() }()
	defer func() { _ = holder.Process.Kill() }()
	if said, err := bufio.NewReader(out).ReadString('\n'); said != "held\n" {
		t.Fatalf("the helper process printed %q, %v, want held", said, err)
	}

	want := fmt.Sprintf("port %s is in use by port.test (pid %d)", path, holder.Process.Pid)
	_, opened := port.Open(port.Config{Path: path})
	for how, err := range map[string]error{"look": port.Look(path), "open": opened} {
		if !errors.Is(err, port.ErrBusy) || err.Error() != want {
			t.Errorf("%s: %v, want %s", how, err, want)
		}
	}

	if err := port.Look(filepath.Join(t.TempDir(), "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Look at a missing path = %v, want fs.ErrNotExist", err)
	}
	if err := port.Look("/dev/null"); !errors.Is(err, port.ErrNotTTY) {
		t.Errorf("Look at /dev/null = %v, want ErrNotTTY", err)
	}
}

// TestGroupToJoin: an error about missing permission names the group that may use the tty.
func TestGroupToJoin(t *testing.T) {
	if path := os.Getenv("SERIALSPAN_TEST_TTY"); path != "" {
		_, opened := port.Open(port.Config{Path: path})
		for how, err := range map[string]error{"look": port.Look(path), "open": opened} {
			if !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "the group tty has access: ") {
				t.Errorf("%s: got %v, want a permission error that suggests joining the group tty", how, err)
			}
		}
		return
	}

	if os.Geteuid() != 0 {
		t.Skip("needs root, to be another user")
	}

	_, path := stick(t)
	tty, err := user.LookupGroup("tty")
	if err != nil {
		t.Skip(err)
	}
	gid, err := strconv.Atoi(tty.Gid)
	if err := errors.Join(err, os.Chown(path, 0, gid), os.Chmod(path, 0o660)); err != nil {
		t.Fatal(err)
	}

	// The child changes its user while it still shares our memory, so the kernel marks us as not dumpable.
	// Later tests would then need CAP_SYS_PTRACE to inspect their own children.
	defer func() { _ = unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0) }()
	const nobody = 65534
	other := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^TestGroupToJoin$", "-test.v")
	other.Dir, other.Env = "/", append(os.Environ(), "SERIALSPAN_TEST_TTY="+path)
	other.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	if out, err := other.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS") {
		t.Errorf("as nobody: %v\n%s", err, out)
	}
}

// TestProgramOf checks that a process is named after its systemd service if it has one, because an interpreter's
// name such as "node" is not helpful.
func TestProgramOf(t *testing.T) {
	for name, test := range map[string]struct{ group, want string }{
		"a service":          {"0::/system.slice/zigbee2mqtt.service\n", "zigbee2mqtt"},
		"older kernels":      {"2:cpu:/\n1:name=systemd:/system.slice/ser2net.service\n0::/system.slice/ser2net.service\n", "ser2net"},
		"a person's session": {"0::/user.slice/user-1000.slice/session-3.scope\n", "node"},
		"a container":        {"0::/\n", "node"},
	} {
		dir := t.TempDir()
		for file, text := range map[string]string{"cgroup": test.group, "comm": "node\n"} {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if have := port.ProgramOf(dir); have != test.want {
			t.Errorf("%s: ProgramOf = %q, want %q", name, have, test.want)
		}
	}
}
