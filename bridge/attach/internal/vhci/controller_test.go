package vhci_test

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach/internal/vhci"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	controller = "sys/devices/platform/vhci_hcd.0/"
	header     = "hub port sta spd dev      sockfd local_busid\n"
	used       = header + "hs  0000 006 002 00000001 000009 3-1\nss  0001 004 000 00000000 000000 0-0\n"
	entry      = "usb-SerialSpan_lab_0123ABCD-if00-port0"
)

// machine returns a Controller on a temporary root directory that contains the given files.
func machine(t *testing.T, files map[string]string) *vhci.Controller {
	c := &vhci.Controller{Root: t.TempDir()}
	add(t, c, files)
	return c
}

func add(t *testing.T, c *vhci.Controller, files map[string]string) {
	for name, text := range files {
		path := filepath.Join(c.Root, name)
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		if target, isLink := strings.CutPrefix(text, "-> "); isLink {
			err = errors.Join(err, os.Symlink(target, path))
		} else {
			err = errors.Join(err, os.WriteFile(path, []byte(text), 0o644))
		}
		if err != nil {
			t.Error(err)
		}
	}
}

func wantError(t *testing.T, c *vhci.Controller, want error, next string) {
	t.Helper()
	_, _, err := c.Plug()
	if cause := problem.Newf(problem.AttachmentFailed, "", "%v", err).Cause; strings.Contains(cause, "; ") {
		t.Errorf("the problem's cause: got %q, want one without advice", cause)
	}
	if !errors.Is(err, want) || !strings.Contains(err.Error(), next) || !strings.Contains(err.Error(), "serialspan run") {
		t.Errorf("have %v, want %v with %q", err, want, next)
	}
}

func TestPlugSaysWhatIsMissing(t *testing.T) {
	wantError(t, machine(t, nil), vhci.ErrNoModule, "modprobe vhci-hcd")
	c := machine(t, map[string]string{controller + "attach": "", controller + "status": used})
	wantError(t, c, vhci.ErrFull, "detach")

	if err := os.Chmod(filepath.Join(c.Root, controller, "attach"), 0o400); err != nil {
		t.Fatal(err)
	}
	runtime.LockOSThread() // the thread ends with the test
	_ = unix.Setfsuid(65534)
	defer func() { _ = unix.Setfsuid(os.Geteuid()) }()
	wantError(t, c, vhci.ErrNotPermitted, "run the agent as root")
}

func TestPlugTakesAFreePortOfAnyController(t *testing.T) {
	c := machine(t, map[string]string{controller + "attach": "", controller + "status": used, controller + "status.1": header + "hs  0002 004 000 00000000 000000 0-0\n"})
	socket, port, err := c.Plug()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	if text, _ := os.ReadFile(filepath.Join(c.Root, controller, "attach")); port != 2 || !strings.HasPrefix(string(text), "2 ") {
		t.Errorf("port = %d and attach file = %q, want port 2 in both", port, text)
	}
}

func TestMissingDriver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := machine(t, map[string]string{controller + "attach": "", controller + "status": used})
		if _, err := c.Prepare(t.Context(), 0, vhci.TTY{Entry: entry}); !errors.Is(err, vhci.ErrNoDriver) {
			t.Error(err)
		}
		wantError(t, c, vhci.ErrNoDriver, "modprobe ftdi_sio")
	})
}

func TestModeComesAfterThatOfUdev(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := machine(t, map[string]string{
			controller + "status": used, "sys/bus/usb/devices/3-1:1.0/ttyUSB4/tty/ttyUSB4/dev": "188:4", "dev/ttyUSB4": "", "run/udev/control": "",
		})
		time.AfterFunc(time.Second, func() {
			_ = os.Chmod(filepath.Join(c.Root, "dev/ttyUSB4"), 0o660)
			add(t, c, map[string]string{"dev/serial/by-id/" + entry: "-> ../../ttyUSB4"})
		})
		if _, err := c.Prepare(t.Context(), 0, vhci.TTY{Entry: entry}); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Minute)
		if info, err := os.Stat(filepath.Join(c.Root, vhci.EntryDir, entry)); err != nil || info.Mode() != 0o600 {
			t.Errorf("Stat = %v, %v, want mode 0600", info, err)
		}
	})
}

func TestRemoveStale(t *testing.T) {
	const stale, real = "usb-SerialSpan_old_FFFFFFFF-if00-port0", "usb-FTDI_FT232R_A1-if00-port0"
	c := machine(t, map[string]string{
		"sys/devices/3-1/serial": "0123ABCD\n", "sys/devices/3-1/3-1:1.0/ttyUSB0/port_number": "0",
		"sys/class/tty/ttyUSB0/device": "-> ../../../devices/3-1/3-1:1.0/ttyUSB0",
		"dev/serial/by-id/" + entry:    "-> ../../ttyUSB0", "dev/serial/by-id/" + stale: "-> ../../ttyUSB0", "dev/serial/by-id/" + real: "-> ../../ttyUSB1",
	})
	c.RemoveStale()
	if all, _ := os.ReadDir(filepath.Join(c.Root, vhci.EntryDir)); len(all) != 2 || all[0].Name() != real || all[1].Name() != entry {
		t.Errorf("entries = %v, want %s and %s", all, real, entry)
	}
}

// The entry of an unplugged stick must go however long the kernel takes, because the next tty may get the same number.
func TestUnplugRemovesOnlyItsEntry(t *testing.T) {
	const other, real = "usb-SerialSpan_other_FFFFFFFF-if00-port0", "usb-FTDI_FT232R_A1-if00-port0"
	for _, kernelTakes := range []time.Duration{0, time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			c := machine(t, map[string]string{
				controller + "attach": "", controller + "status": header + "hs  0000 004 000 00000000 000000 0-0\n",
				"dev/ttyUSB0": "", "dev/serial/by-id/" + entry: "-> ../../ttyUSB0",
				"dev/ttyUSB1": "", "dev/serial/by-id/" + other: "-> ../../ttyUSB1",
				"dev/ttyUSB2": "", "dev/serial/by-id/" + real: "-> ../../ttyUSB2",
			})
			socket, _, err := c.Plug()
			if err != nil {
				t.Fatal(err)
			}

			defer time.AfterFunc(kernelTakes, func() { _ = os.Remove(filepath.Join(c.Root, "dev/ttyUSB0")) }).Stop()
			c.Unplug(socket, entry)
			if all, _ := os.ReadDir(filepath.Join(c.Root, vhci.EntryDir)); len(all) != 2 || all[0].Name() != real || all[1].Name() != other {
				t.Errorf("if the kernel takes %v, entries = %v, want %s and %s", kernelTakes, all, real, other)
			}
		})
	}
}

// Another agent that shares /dev may have a stick with the same entry. udev then points the entry at that one.
func TestUnplugKeepsAnEntryThatHasMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := machine(t, map[string]string{
			controller + "attach": "", controller + "status": header + "hs  0000 004 000 00000000 000000 0-0\n",
			"dev/ttyUSB0": "", "dev/ttyUSB1": "", "dev/serial/by-id/" + entry: "-> ../../ttyUSB0",
		})
		socket, _, err := c.Plug()
		if err != nil {
			t.Fatal(err)
		}

		link := filepath.Join(c.Root, vhci.EntryDir, entry)
		time.AfterFunc(50*time.Millisecond, func() { _, _ = os.Remove(link), os.Symlink("../../ttyUSB1", link) })
		c.Unplug(socket, entry)
		if to, err := os.Readlink(link); to != "../../ttyUSB1" {
			t.Errorf("the entry points to %q (%v), want the other stick", to, err)
		}
	})
}
