// Package debian boots Debian in namespaces on a lab host, with systemd as PID 1 and Docker installed, for testing
// packages and images. The root file system is downloaded once to the user's cache. Each machine gets its own
// overlay, which is removed when the test ends.
//
// The machines share the test host's kernel, and cannot change its settings or /sys.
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

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/cache"
	"github.com/serialspan/serialspan/tests/internal/cgroup"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

//go:embed install.sh
var installScript string

//go:embed boot.sh
var bootScript string

// root returns the path of a clean Debian root file system, installing it if necessary.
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

// Machine is a Debian system running in its own namespaces.
type Machine struct {
	// PID is the process ID of the machine's init process, as seen by the test.
	PID int

	tb      testing.TB
	host    *lab.Host
	manager string       // systemd or openrc
	boot    []string     // the arguments of unshare
	groups  cgroup.Group // parent of the per-boot groups
	group   cgroup.Group // group for the current boot
	one     *exec.Cmd    // the init process
	console bytes.Buffer
}

// Start boots a machine on the host, and waits until systemd has finished starting. shown maps paths in the
// machine to local files, directories or devices to mount there. The machine stops when the test ends.
func Start(tb testing.TB, host *lab.Host, shown map[string]string) *Machine {
	tb.Helper()
	return start(tb, host, "systemd", shown)
}

// StartOpenRC boots a machine that imitates Alpine: BusyBox provides init and the shell, OpenRC starts the
// services, and systemd's tools are absent.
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

// PowerOff kills all of the machine's processes, like a power failure. Its files are kept.
func (m *Machine) PowerOff() {
	if m.one == nil || m.one.Process == nil {
		return
	}
	_ = m.one.Process.Kill() // killing init kills the whole PID namespace
	_ = m.one.Wait()
}

// PowerOn starts the machine again after PowerOff, and returns when it has
// started all its services.
func (m *Machine) PowerOn() {
	m.tb.Helper()
	var err error
	m.group, err = m.groups.New() // the previous boot's group delegates controllers, so it cannot hold processes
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

// StartInside starts a command from Command in the machine's control group. This is needed to create containers,
// because Linux does not let a process enter a cgroup namespace's groups from outside.
func (m *Machine) StartInside(cmd *exec.Cmd) error {
	group, err := m.group.Child("commands")
	if err != nil {
		return err
	}
	return group.Start(cmd)
}

// Command returns a command that runs as root on the machine.
func (m *Machine) Command(program string, args ...string) *exec.Cmd {
	enter := []string{"--target", strconv.Itoa(m.PID), "--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--root", "--wd"}
	cmd := exec.Command("nsenter", append(append(enter, program), args...)...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LANG=C.UTF-8", "DEBIAN_FRONTEND=noninteractive", "SYSTEMD_PAGER="}
	return cmd
}

// Run runs a command on the machine and returns its combined output. On failure, the error includes the output.
func (m *Machine) Run(program string, args ...string) (string, error) {
	out, err := m.Command(program, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("on %s: %s %s: %w: %s", m.host.Name, program, strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// MustRun is like Run, but fails the test on error.
func (m *Machine) MustRun(program string, args ...string) string {
	m.tb.Helper()
	out, err := m.Run(program, args...)
	if err != nil {
		m.tb.Fatal(err)
	}
	return out
}

// Path returns the path at which the test can access a file on the machine. Absolute symlinks resolve on the test
// host, not on the machine.
func (m *Machine) Path(path string) string {
	return filepath.Join("/proc", strconv.Itoa(m.PID), "root", path)
}

// Copy copies a local file to the machine.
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

// Client returns a client for the agent that runs as the machine's service.
func (m *Machine) Client() *client.Client {
	return client.New(client.Config{Socket: m.Path("/run/serialspan/agent.sock")})
}
