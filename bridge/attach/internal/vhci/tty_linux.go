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

	"github.com/serialspan/serialspan/bridge/internal/protocol/ftdi"
	"github.com/serialspan/serialspan/mesh/problem"
)

// EntryDir holds an entry for each USB serial port. An entry is a symbolic link to the port's tty, and
// is named after the port's USB descriptors.
const EntryDir = "/dev/serial/by-id"

const (
	// ttyTimeout is how long the kernel may take to create the tty. It detects new sticks one at a time,
	// each in about 0.4 s, and udev may first have to load the driver.
	ttyTimeout = 15 * time.Second
	// udevTimeout is how long udev may take to create the entry.
	udevTimeout = 5 * time.Second
)

// TTY specifies how to set up the tty of a stick.
type TTY struct {
	Entry    string      // the name of the tty's entry in EntryDir
	Mode     fs.FileMode // permission bits; 0 means 0600, or 0660 if GID is set
	UID, GID int
	// Found is called as soon as the tty exists, before programs can find it by its entry. It may be nil.
	Found func(path string) error
}

// Prepare waits until the kernel has created the tty for the stick in a port. It then sets up the tty's
// entry, owner and mode, and returns the tty's path.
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
		return "", problem.Advise(fmt.Errorf("the kernel created %s, but the agent cannot see it", node), "in a container, mount the host's /dev")
	case err != nil:
		return "", problem.Advise(fmt.Errorf("the kernel did not create a tty within %v", ttyTimeout),
			`"dmesg" may say why, for example that the USB device is not authorized`)
	}

	if tty.Found != nil {
		if err := tty.Found(c.path(node)); err != nil {
			return "", err
		}
	}

	if c.exists("run/udev/control") {
		// udev sets the tty's group and mode, and then creates the entry. Wait for the entry, so that
		// udev does not overwrite the group and mode that are set below.
		_ = poll(ctx, udevTimeout, func() bool { return c.nodeOf(tty.Entry) == node })
	}
	if err := c.makeEntry(tty.Entry, node); err != nil {
		return "", fmt.Errorf("create the entry in %s: %w", EntryDir, err)
	}
	return c.path(node), setAccess(c.path(node), tty)
}

// ttyIn returns the tty of the stick in a port, such as "/dev/ttyUSB0". It returns "" if there is no tty yet.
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

// nodeOf returns the tty that an entry points to, or "" if the entry does not exist.
func (c *Controller) nodeOf(entry string) string {
	target, err := os.Readlink(c.path(EntryDir, entry))
	if err != nil {
		return ""
	}
	return filepath.Join(EntryDir, target)
}

// makeEntry creates the entry if udev has not done so, as on a host without udev. It first removes the
// entries of earlier sticks that point to the same tty, and an entry of this name that points to another
// tty.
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

// RemoveStale removes the entries that an earlier process left behind on a host without udev. The ttys
// of such entries are gone, or now belong to other sticks.
func (c *Controller) RemoveStale() {
	c.removeEntries(func(entry, node string) bool {
		// Read the serial number of the USB device, which is two levels above the tty's port in sysfs.
		serial, err := os.ReadFile(c.path("sys/class/tty", filepath.Base(node), "device") + "/../../serial")
		return err != nil || !strings.Contains(entry, "_"+strings.TrimSpace(string(serial))+"-")
	})
}

// removeEntries removes each entry of a virtual stick for which isStale returns true.
func (c *Controller) removeEntries(isStale func(entry, node string) bool) {
	all, _ := os.ReadDir(c.path(EntryDir)) // the directory does not exist while there are no sticks
	for _, e := range all {
		if name := e.Name(); strings.HasPrefix(name, ftdi.EntryPrefix) && isStale(name, c.nodeOf(name)) {
			_ = os.Remove(c.path(EntryDir, name)) // udev may already have removed it
		}
	}
}
