package port

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/internal/protocol/ftdi"
)

// Skip says why a candidate should not be published.
type Skip string

// The reasons to skip a candidate. With SkipNone, the zero value, it may be used.
const (
	SkipNone       Skip = ""
	SkipConsole    Skip = "console"     // the kernel writes its messages there
	SkipNoHardware Skip = "no hardware" // a placeholder of the 8250 driver without a chip
	SkipVirtual    Skip = "virtual"     // an agent emulates it for "attach --usb"
	SkipNoNode     Skip = "no node"     // it has no device node; Path is in sysfs if a different device has its name in /dev
	SkipNoTTY      Skip = "no tty"      // see Unbound
)

// Candidate is a serial port that the kernel knows. Control characters are removed from the strings that
// the device reports. A string that the device does not report is empty.
type Candidate struct {
	Path         string // "/dev/ttyUSB0"
	Name         string // "ttyUSB0", the kernel's name
	Number       string // device number, "188:0"
	IsRenamed    bool   // Path is not the kernel's name for the node
	VID, PID     string // USB IDs, four lower-case hexadecimal digits; empty: not on USB
	Serial       string // USB serial number
	Manufacturer string
	Product      string
	Interface    string // bInterfaceNumber, two hexadecimal digits
	Class        string // bInterfaceClass, two hexadecimal digits
	Release      string // bcdDevice, four hexadecimal digits
	PortPath     string // where it is plugged in: bus and ports, "1-1.2"
	PortNumber   string // index among the ports of one USB interface, usually "0"; empty unless the driver is a usb-serial driver
	Driver       string // "ftdi_sio", "cdc_acm", "serial8250"
	Skip         Skip
}

// Discover lists the serial ports of the host, sorted by name: ttyUSB2 comes before ttyUSB10. It reads
// sysfs below the given root, normally "/sys", and opens no tty. Ports that vanish meanwhile are left
// out, and so are terminals without hardware: virtual consoles and PTYs.
func Discover(sysfsRoot string) ([]Candidate, error) {
	class := filepath.Join(sysfsRoot, "class", "tty")
	names, err := namesIn(class)
	for listings := 1; err == nil; listings++ {
		// A driver adds the ttys of an adapter one by one, and candidate blocks until it has added them
		// all. So list the names again afterwards.
		found, before := candidates(class, names), names
		names, err = namesIn(class)
		if listings == maxListings || slices.Equal(before, names) {
			return found, nil
		}
	}
	return nil, fmt.Errorf("list serial ports: %w", err)
}

// maxListings limits how often Discover lists the ttys if they keep changing during the listing.
const maxListings = 3

func namesIn(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	names := make([]string, len(entries))
	for i, entry := range entries {
		names[i] = entry.Name()
	}
	return names, err
}

func candidates(class string, names []string) []Candidate {
	consoles := strings.Fields(attribute(filepath.Join(class, "console"), "active"))
	var found []Candidate
	for _, name := range names {
		c, ok := candidate(filepath.Join(class, name), name)
		if !ok {
			continue
		}
		if slices.Contains(consoles, c.Name) {
			c.Skip = SkipConsole
		}
		found = append(found, c)
	}
	slices.SortFunc(found, func(a, b Candidate) int { return compareNatural(a.Name, b.Name) })
	return found
}

func candidate(dir, name string) (Candidate, bool) {
	// Reject virtual consoles cheaply. Most ttys are virtual, and this function runs often.
	if _, err := os.Readlink(filepath.Join(dir, "device")); err != nil {
		return Candidate{}, false
	}

	tty, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return Candidate{}, false
	}
	device, err := filepath.EvalSymlinks(filepath.Join(tty, "device"))
	if err != nil {
		return Candidate{}, false // virtual, or gone
	}

	c := Candidate{Name: name, Path: "/dev/" + name, Number: attribute(tty, "dev"), PortNumber: attribute(device, "port_number")}
	for line := range strings.Lines(attribute(tty, "uevent")) {
		if node, ok := strings.CutPrefix(strings.TrimSpace(line), "DEVNAME="); ok {
			c.Path = "/dev/" + node
		}
	}
	if attribute(tty, "type") == "0" {
		c.Skip = SkipNoHardware
	}

	// Go up the tree of devices: from the port to its USB interface and to the USB
	// device, or from the serial core's port to the chip. Stop at Bluetooth: such a port
	// belongs to a remote device, not to the USB dongle with the radio.
	for up := device; c.VID == "" && !isTop(up); up = filepath.Dir(up) {
		if c.Driver == "" {
			c.Driver = driver(up)
		}
		if c.Interface == "" {
			c.Interface = attribute(up, "bInterfaceNumber")
			c.Class = attribute(up, "bInterfaceClass")
		}
		c.VID = attribute(up, "idVendor")
		if c.VID == "" {
			continue
		}
		attribute(up, "bConfigurationValue") // this read blocks while a driver is probing the device
		c.readUSB(up)
	}

	// The controller does not identify a virtual stick, because real sticks imported from other hosts
	// are on vhci-hcd too.
	if ftdi.IsVirtual(c.VID, c.PID, c.Manufacturer, c.Serial) {
		c.Skip = SkipVirtual
	}

	// When a stick is unplugged, the kernel removes the interface's attributes before the tty. Without
	// them the stick would look like a different one, so it is left out.
	return c, c.VID == "" || c.Interface != ""
}

// readUSB fills in the attributes of the USB device with this directory in sysfs, except its VID.
func (c *Candidate) readUSB(device string) {
	c.PID = attribute(device, "idProduct")
	c.Release = attribute(device, "bcdDevice")
	c.Serial = attribute(device, "serial")
	c.Manufacturer = attribute(device, "manufacturer")
	c.Product = attribute(device, "product")
	c.PortPath = filepath.Base(device)
}

func isTop(dir string) bool {
	return filepath.Base(dir) == "devices" || dir == filepath.Dir(dir) || subsystem(dir) == "bluetooth"
}

// subsystem names the bus or class of a device.
func subsystem(dir string) string {
	target, err := os.Readlink(filepath.Join(dir, "subsystem"))
	if err != nil {
		return ""
	}
	return filepath.Base(target)
}

// driver returns the name of a device's driver. It ignores the drivers of the serial core's own bus,
// which since Linux 6.5 sit between a tty and its chip.
func driver(device string) string {
	target, err := os.Readlink(filepath.Join(device, "driver"))
	if err != nil {
		return ""
	}
	if subsystem(device) == "serial-base" {
		return ""
	}
	return filepath.Base(target)
}

// attribute reads a sysfs attribute, without control characters. It returns "" if there is
// none. USB strings come from the device: the standard allows 126 characters, but a bad
// chip may send anything.
func attribute(dir, name string) string {
	file, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		return ""
	}
	defer func() { _ = file.Close() }()

	buf := make([]byte, 4096)
	n, err := file.Read(buf)
	if err != nil {
		return ""
	}

	text := strings.ToValidUTF8(string(buf[:n]), "")
	return strings.TrimSpace(strings.Map(func(r rune) rune {
		isUeventLineEnd := r == '\n' && name == "uevent"
		isPrintable := r >= ' ' && (r < 0x7f || r > 0x9f)
		if isUeventLineEnd || isPrintable {
			return r
		}
		return -1
	}, text))
}

// compareNatural compares names so that ttyUSB2 comes before ttyUSB10.
func compareNatural(a, b string) int {
	stemA, stemB := strings.TrimRight(a, "0123456789"), strings.TrimRight(b, "0123456789")
	return cmp.Or(strings.Compare(stemA, stemB), len(a)-len(b), strings.Compare(a, b))
}
