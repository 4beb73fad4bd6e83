package lab

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Sysfs is a fake /sys for the agents on one host. It simulates a board and USB sticks without a virtual machine.
// It sends no uevents, so make changes before starting an agent.
type Sysfs struct {
	tb  testing.TB
	dir string
}

// NewSysfs creates an empty fake /sys for agents that are subsequently started on the host. It does not apply to
// agents started by a Manager.
func (h *Host) NewSysfs(tb testing.TB) *Sysfs {
	h.sysfs = tb.TempDir()
	return &Sysfs{tb, h.sysfs}
}

// withSysfs wraps a command line so that it sees the host's Sysfs, using the mount namespace from "ip netns exec".
// It also hides /dev/serial, where the agent would remove entries that are missing from the fake /sys.
func (h *Host) withSysfs(program string, args []string) (string, []string) {
	const script = `mount --bind "$0" /sys; [ ! -d /dev/serial ] || mount -t tmpfs tmpfs /dev/serial; exec "$@"`
	return "sh", append([]string{"-ec", script, h.sysfs, program}, args...)
}

// RunWithSysfs runs a command that sees the agent's configuration and Sysfs, and returns its output.
func (a *Agent) RunWithSysfs(args ...string) (string, error) {
	program, args := a.host.withSysfs(a.Program, append([]string{"--config", a.config()}, args...))
	out, err := a.host.Command(a.tb.Context(), program, args...).CombinedOutput()
	return string(out), err
}

// Dir returns the directory that stands for /sys. It creates the directories of the ttys and their devices.
func (s *Sysfs) Dir() string {
	s.tb.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Join(s.dir, "class/tty"), 0o755), os.MkdirAll(filepath.Join(s.dir, "devices"), 0o755)); err != nil {
		s.tb.Fatal(err)
	}
	return s.dir
}

// SetID changes the USB ID of the stick at a port. id is VID:PID.
func (s *Sysfs) SetID(port, id string) {
	s.tb.Helper()
	vid, pid, _ := strings.Cut(id, ":")
	s.write(filepath.Join("devices", port, "idVendor"), vid)
	s.write(filepath.Join("devices", port, "idProduct"), pid)
}

// SetBoard sets the board's serial number in the device tree, and its DMI UUID and serial number.
func (s *Sysfs) SetBoard(number string) {
	s.tb.Helper()
	s.write("firmware/devicetree/base/serial-number", number)
	s.write("class/dmi/id/product_uuid", number+"-01")
	s.write("class/dmi/id/board_serial", number+"-02")
}

// Plug makes a tty appear as a USB stick with the ID 1209:0001, on a port such as "1-2".
func (s *Sysfs) Plug(tty *TTY, port, serial string) {
	s.tb.Helper()
	s.plugAt(tty, port, serial)
}

// PlugInto is like Plug, but adds a stick without a serial number to the root hub of the named controller. Unplug
// cannot remove it.
func (s *Sysfs) PlugInto(tty *TTY, controller, port string) {
	s.tb.Helper()
	bus, _, _ := strings.Cut(port, "-")
	hub, links := filepath.Join(controller, "usb"+bus), filepath.Join(s.dir, "bus/usb/devices")
	s.plugAt(tty, filepath.Join(hub, port), "")
	if err := errors.Join(os.MkdirAll(links, 0o755), os.Symlink(filepath.Join("../../../devices", hub), filepath.Join(links, "usb"+bus))); err != nil {
		s.tb.Fatal(err)
	}
}

// plugAt adds a stick's directory, at the path port relative to /sys/devices.
func (s *Sysfs) plugAt(tty *TTY, port, serial string) {
	s.tb.Helper()
	for name, text := range map[string]string{
		"idVendor": "1209", "idProduct": "0001", "bcdDevice": "0260", "serial": serial, "manufacturer": "Lab", "product": "Stick",
		"interface/bInterfaceNumber": "00", "interface/bInterfaceClass": "02", "interface/port_number": "1",
	} {
		s.write(filepath.Join("devices", port, name), text)
	}
	class := filepath.Join("class/tty", "tty"+filepath.Base(port))
	s.write(filepath.Join(class, "uevent"), "DEVNAME="+strings.TrimPrefix(tty.Path, "/dev/"))
	if err := os.Symlink(filepath.Join("../../../devices", port, "interface"), filepath.Join(s.dir, class, "device")); err != nil {
		s.tb.Fatal(err)
	}
}

// Unplug removes the stick at a port.
func (s *Sysfs) Unplug(port string) {
	s.tb.Helper()
	if err := errors.Join(os.RemoveAll(filepath.Join(s.dir, "class/tty", "tty"+port)), os.RemoveAll(filepath.Join(s.dir, "devices", port))); err != nil {
		s.tb.Fatal(err)
	}
}

func (s *Sysfs) write(name, text string) {
	s.tb.Helper()
	path := filepath.Join(s.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text+"\n"), 0o644)); err != nil {
		s.tb.Fatal(err)
	}
}
