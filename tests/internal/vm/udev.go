package vm

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/wait"
)

// withUdev returns files plus Debian's udev, its libraries, and its rules for serial ports.
// The other rules would rename network interfaces and load modules.
func withUdev(tb testing.TB, files map[string]string) map[string]string {
	tb.Helper()
	dir := Packages(tb, "udev", "libkmod2") // a minimal Debian has the other libraries
	find := func(name string) string {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			return filepath.Join(dir, "usr", name)
		}
		return filepath.Join(dir, name)
	}

	program := find("bin/udevadm") // the same binary runs as the daemon when invoked as systemd-udevd
	all := map[string]string{"/bin/udevadm": program, "/bin/systemd-udevd": program}
	for _, rules := range []string{"50-udev-default.rules", "60-serial.rules"} {
		all["/etc/udev/rules.d/"+rules] = find("lib/udev/rules.d/" + rules)
	}
	for _, library := range librariesOf(program, "LD_LIBRARY_PATH="+find("lib/x86_64-linux-gnu")) {
		all[strings.TrimPrefix(library, dir)] = library
	}
	maps.Copy(all, files)
	return all
}

// startUdev starts the daemon, and has it process the sticks that are already plugged in.
func (v *VM) startUdev() {
	v.tb.Helper()
	v.udev = v.Spawn("/bin/systemd-udevd", "--resolve-names=never") // the guest has no groups
	wait.For(v.tb, "udev", func() error {
		if !v.udev.Running() {
			_, err := v.udev.Wait()
			v.tb.Fatalf("udev has exited: %v", err)
		}
		_, err := v.Run("udevadm", "control", "--ping")
		return err
	})
	v.MustRun("udevadm", "trigger", "--action=add", "--subsystem-match=tty", "--sysname-match=tty[UA]*")
	v.SettleUdev()
}

// SettleUdev waits until udev has processed the kernel's events so far. It needs Config.Udev.
func (v *VM) SettleUdev() {
	v.tb.Helper()
	v.MustRun("udevadm", "settle")
}

// PauseUdev delays udev until resume is called, as a busy host does. It needs Config.Udev.
func (v *VM) PauseUdev() (resume func()) {
	signal := func(s unix.Signal) {
		if err := v.udev.Signal(s); err != nil {
			v.tb.Fatalf("signal udev: %v", err)
		}
	}
	signal(unix.SIGSTOP)
	return func() { signal(unix.SIGCONT) }
}
