// Package debian runs Debian on hosts of package lab: systemd as process 1 in
// namespaces, with Debian's own programs and Docker, for what a package or an image
// does to a machine. Its files are downloaded once, into the user's cache; each
// machine has a layer of its own above them, which is gone with the test.
//
// The kernel is that of the machine that runs the tests, and its settings and /sys
// cannot be changed from inside.
package debian

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/cache"
	"github.com/serialspan/serialspan/tests/internal/cgroup"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

//go:embed install.sh
var installScript string

//go:embed boot.sh
var bootScript string

// root returns the files of a fresh Debian.
var root = sync.OnceValues(func() (string, error) {
	dir, err := cache.Dir(fmt.Sprintf("debian-%x", sha256.Sum256([]byte(installScript)))[:20], func(dir string) error {
		out, err := exec.Command("unshare", "--mount", "/bin/sh", "-c", installScript, "install", dir).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out[max(0, len(out)-4096):])
		}
		return nil
	})
	return filepath.Join(dir, "root"), err
})

// Machine is a Debian.
type Machine struct {
	// PID is its process 1, as seen from here.
	PID int

	tb      testing.TB
	host    *lab.Host
	manager string       // systemd or openrc
	boot    []string     // the arguments of unshare
	groups  cgroup.Group // has a group for each boot
	group   cgroup.Group // of the present boot
	one     *exec.Cmd    // process 1
	console bytes.Buffer
}

// Start starts a Debian on the host and returns when systemd has started all. shown
// are files and folders of here that it has too, by their paths there: a device, for
// example. It ends with the test.
func Start(tb testing.TB, host *lab.Host, shown map[string]string) *Machine {
	tb.Helper()
	return start(tb, host, "systemd", shown)
}

// StartOpenRC starts a Debian that is as much like Alpine as it can be: BusyBox is its process 1 and
// its shell, and OpenRC starts its services. It has no program of systemd.
func StartOpenRC(tb testing.TB, host *lab.Host) *Machine {
	tb.Helper()
	return start(tb, host, "openrc", nil)
}

func start(tb testing.TB, host *lab.Host, manager string, shown map[string]string) *Machine {
	tb.Helper()
	lab.NeedTools(tb, "apt-get", "dpkg-deb", "unshare", "nsenter")
	lower, err := root()
	if err != nil {
		lab.Skip(tb, fmt.Sprintf("needs Debian's packages: %v", err))
	}
	m := &Machine{tb: tb, host: host, manager: manager, groups: newGroup(tb)}
	m.boot = []string{"--cgroup", "--mount", "--uts", "--ipc", "/bin/sh", "-c", bootScript, "boot", lower, tb.TempDir(), manager}
	for path, file := range shown {
		m.boot = append(m.boot, file+"="+path)
	}
	tb.Cleanup(func() {
		m.PowerOff()
		if tb.Failed() {
			tb.Logf("console of %s:\n%s", host.Name, m.console.String())
		}
	})
	m.PowerOn()
	return m
}

// PowerOff ends all processes of the machine at once, as when its power fails. What
// it has written stays.
func (m *Machine) PowerOff() {
	if m.one == nil || m.one.Process == nil {
		return
	}
	_ = m.one.Process.Kill() // and with process 1 all others
	_ = m.one.Wait()
}

// PowerOn starts the machine again after PowerOff, and returns when it has
// started all its services.
func (m *Machine) PowerOn() {
	m.tb.Helper()
	var err error
	m.group, err = m.groups.New() // the group of the last boot hands down controllers, so it takes no process
	if err != nil {
		m.tb.Fatalf("make a control group: %v", err)
	}
	m.one = exec.Command("unshare", m.boot...)
	m.one.Stdout, m.one.Stderr = &m.console, &m.console
	m.one.SysProcAttr = &unix.SysProcAttr{Cloneflags: unix.CLONE_NEWPID, Setsid: true}
	if err := m.host.Do(func() error { return m.group.Start(m.one) }); err != nil {
		m.tb.Fatalf("start a Debian: %v", err)
	}
	m.PID = m.one.Process.Pid
	wait.For(m.tb, m.manager+" on "+m.host.Name, func() error {
		if m.manager == "openrc" {
			_, err := os.Stat(m.Path("/run/booted"))
			return err
		}
		out, err := m.Run("systemctl", "is-system-running")
		if strings.TrimSpace(out) != "running" {
			return cmp.Or(err, fmt.Errorf("it is %s", out))
		}
		return nil
	})
}

// newGroup makes a control group, which is removed when the test ends.
func newGroup(tb testing.TB) cgroup.Group {
	tb.Helper()
	group, err := cgroup.New()
	if errors.Is(err, cgroup.ErrNotMounted) {
		lab.Skip(tb, err.Error())
	}
	if err != nil {
		tb.Fatalf("make a control group: %v", err)
	}
	tb.Cleanup(func() {
		if err := group.Remove(); err != nil {
			tb.Errorf("remove the control group of a machine: %v", err)
		}
	})
	return group
}

// StartInside starts a command that Command returned, within the machine's control group. A command
// needs that to make containers: Linux lets no process enter a namespace's groups from outside.
func (m *Machine) StartInside(cmd *exec.Cmd) error {
	group, err := m.group.Child("commands")
	if err != nil {
		return err
	}
	return group.Start(cmd)
}

// Command returns a command on the machine, as root.
func (m *Machine) Command(program string, args ...string) *exec.Cmd {
	enter := []string{"--target", strconv.Itoa(m.PID), "--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--root", "--wd"}
	cmd := exec.Command("nsenter", append(append(enter, program), args...)...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LANG=C.UTF-8", "DEBIAN_FRONTEND=noninteractive", "SYSTEMD_PAGER="}
	return cmd
}

// Run runs a command on the machine and returns what it writes. The error of a
// failed command holds that too.
func (m *Machine) Run(program string, args ...string) (string, error) {
	out, err := m.Command(program, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("on %s: %s %s: %w: %s", m.host.Name, program, strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// MustRun is Run for a command that has to succeed.
func (m *Machine) MustRun(program string, args ...string) string {
	m.tb.Helper()
	out, err := m.Run(program, args...)
	if err != nil {
		m.tb.Fatal(err)
	}
	return out
}

// Path returns where a file of the machine is seen from here. A link there that
// begins with "/" leads to a file of here.
func (m *Machine) Path(path string) string {
	return filepath.Join("/proc", strconv.Itoa(m.PID), "root", path)
}

// Copy copies a file of here to the machine.
func (m *Machine) Copy(from, to string) {
	m.tb.Helper()
	data, err := os.ReadFile(from)
	if err != nil {
		m.tb.Fatal(err)
	}
	m.Write(to, string(data))
}

// Write writes a file on the machine.
func (m *Machine) Write(path, text string) {
	m.tb.Helper()
	if err := os.WriteFile(m.Path(path), []byte(text), 0o644); err != nil {
		m.tb.Fatalf("write on %s: %v", m.host.Name, err)
	}
}
