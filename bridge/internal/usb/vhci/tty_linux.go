package vhci

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/usb/ftdi"
)

// EntryDir has an entry for each USB serial port: a link to its tty, named after its descriptors.
const EntryDir = "/dev/serial/by-id"

const (
	// ttyTimeout is how long the kernel may take to make the tty. It finds new sticks one after the
	// other, each in about 0.4 s, and udev may have to load the driver.
	ttyTimeout = 15 * time.Second
	// udevTimeout is how long udev may take to make the entry.
	udevTimeout = 5 * time.Second
)

// TTY says how the tty of a stick shall be.
type TTY struct {
	Entry    string      // its name in EntryDir
	Mode     fs.FileMode // 0: 0600, with a group 0660
	UID, GID int
	// Found is called as soon as the tty exists, before programs can find it by its entry. It may be nil.
	Found func(path string) error
}

// Prepare waits for the tty of the stick in a port, and returns its path. The tty then has its entry,
// owner and mode.
func (c *Controller) Prepare(ctx context.Context, port int, tty TTY) (path string, err error) {
	var node string
	err = poll(ctx, ttyTimeout, func() bool {
		node = c.ttyIn(port)
		return node != "" && c.exists(node)
	})
	switch {
	case ctx.Err() != nil:
		return "", ctx.Err()
	case err != nil && !c.exists(driverDir):
		c.lacksDriver.Store(true)
		return "", errNoDriver()
	case err != nil && node != "":
		return "", fmt.Errorf("the kernel created %s, but the agent cannot see it; in a container, mount the host's /dev", node)
	case err != nil:
		return "", fmt.Errorf(`the kernel did not create a tty within %v; "dmesg" may say why, for example that the USB device is not authorized`, ttyTimeout)
	}
	if tty.Found != nil {
		if err := tty.Found(c.path(node)); err != nil {
			return "", err
		}
	}
	if c.exists("run/udev/control") {
		// udev sets group and mode, and makes the entry after that. Ours must come later.
		_ = poll(ctx, udevTimeout, func() bool { return c.nodeOf(tty.Entry) == node })
	}
	if err := c.makeEntry(tty.Entry, node); err != nil {
		return "", fmt.Errorf("create the entry in %s: %w", EntryDir, err)
	}
	return c.path(node), setAccess(c.path(node), tty)
}

// ttyIn returns the tty of the stick in a port, such as "/dev/ttyUSB0"; "" if there is none yet.
func (c *Controller) ttyIn(port int) string {
	p := c.port(port)
	if p.state != portUsed {
		return ""
	}
	found, _ := filepath.Glob(c.path("sys/bus/usb/devices", p.busID+":1.0", "ttyUSB*", "tty", "ttyUSB*"))
	if len(found) == 0 {
		return ""
	}
	return "/dev/" + filepath.Base(found[0])
}

func setAccess(path string, tty TTY) error {
	mode := cmp.Or(tty.Mode, 0o600)
	if tty.Mode == 0 && tty.GID != 0 {
		mode = 0o660
	}
	if err := os.Chown(path, cmp.Or(tty.UID, os.Geteuid()), cmp.Or(tty.GID, os.Getegid())); err != nil {
		return err
	}
	return os.Chmod(path, mode)
}

// nodeOf returns the tty to which an entry leads; "" if there is no entry.
func (c *Controller) nodeOf(entry string) string {
	target, err := os.Readlink(c.path(EntryDir, entry))
	if err != nil {
		return ""
	}
	return filepath.Join(EntryDir, target)
}

// makeEntry makes the entry on a machine without udev. It removes the entries of earlier sticks that
// lead to the same tty.
func (c *Controller) makeEntry(entry, node string) error {
	c.removeEntries(func(name, to string) bool { return (name == entry) != (to == node) })
	if err := os.MkdirAll(c.path(EntryDir), 0o755); err != nil {
		return err
	}
	if err := os.Symlink("../../"+filepath.Base(node), c.path(EntryDir, entry)); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// removeDangling removes the entries of virtual sticks that are gone.
func (c *Controller) removeDangling() {
	c.removeEntries(func(_, node string) bool { return !c.exists(node) })
}

// RemoveStale removes the entries that an ended process has left on a machine without udev. Their
// ttys are gone, or belong to other sticks now.
func (c *Controller) RemoveStale() {
	c.removeEntries(func(entry, node string) bool {
		// Up from the tty's port to its interface, and to the USB device.
		serial, err := os.ReadFile(c.path("sys/class/tty", filepath.Base(node), "device") + "/../../serial")
		return err != nil || !strings.Contains(entry, "_"+strings.TrimSpace(string(serial))+"-")
	})
}

// removeEntries removes entries of virtual sticks.
func (c *Controller) removeEntries(isStale func(entry, node string) bool) {
	all, _ := os.ReadDir(c.path(EntryDir)) // it is missing while there are no sticks
	for _, e := range all {
		if name := e.Name(); strings.HasPrefix(name, ftdi.EntryPrefix) && isStale(name, c.nodeOf(name)) {
			_ = os.Remove(c.path(EntryDir, name)) // udev may have been faster
		}
	}
}
