package vm

import (
	"fmt"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/vm/wire"
)

// Config describes a virtual machine. The zero value has no network, disk or devices.
type Config struct {
	// Name is the host name. Default "guest".
	Name string
	// Time is the guest's clock at boot. Default: the current time.
	Time time.Time
	// Memory in MiB. Default 256.
	Memory int
	// Modules lists extra kernel modules, which are loaded with their dependencies after those that other fields
	// imply. Parameters follow the name, separated by spaces.
	Modules []string
	// Files maps paths in the guest to local files to copy there.
	Files map[string]string
	// Programs lists local programs to copy to the guest's /bin, along with their shared libraries.
	Programs []string
	// Usr mounts the local /usr read-only in the guest. Use it instead of Programs for programs with many files,
	// such as Python.
	Usr bool
	// NICs lists the network interfaces, starting with eth0.
	NICs []NIC
	// Sticks are QEMU's usb-serial devices: FTDI FT232B, 0403:6001.
	Sticks []Stick
	// Hub adds a USB hub with per-port power switching on port "8". It requires at least one stick.
	Hub bool
	// USBIP enables VM.PlugUSB.
	USBIP bool
	// Udev runs Debian's udev, which creates the links in /dev/serial. It cannot be combined with Usr.
	Udev bool
	// Disk is an image from NewDisk, which is mounted at DiskDir. As on real hardware, unsynced writes are lost
	// when the guest is killed.
	Disk string
}

// DiskDir is the mount point of the guest's disk.
const DiskDir = wire.DiskDir

// Stick describes a usb-serial device. By default it has no serial number.
type Stick struct {
	// ID identifies the stick in method calls, and must be unique.
	ID string
	// UART connects the device to a built-in 16550A (/dev/ttyS1) instead of USB. It then has no State and cannot
	// be unplugged.
	UART bool
	// Serial is the USB serial number.
	Serial string
	// Port is the USB port: "1" to "8", or "8.1" to "8.8" on Config.Hub. Default: the first free port.
	Port string
	// Unplugged leaves the stick disconnected until VM.Plug is called.
	Unplugged bool
}

// NIC is a network interface. Create one with UserNet or InPlaceOf.
type NIC struct {
	// Address and Gateway configure the interface in the guest. Both are optional.
	Address netip.Prefix
	Gateway netip.Addr

	backend string    // value of QEMU's -netdev, without the id
	host    *lab.Host // if set, QEMU must run on this host
}

// UserNet returns a NIC that uses QEMU's user-mode NAT, which needs no root. The guest reaches the test host's
// loopback at 10.0.2.2, over TCP and UDP. Forwards have the form "udp:127.0.0.1:PORT-:GUESTPORT".
func UserNet(forwards ...string) NIC {
	backend := "user,ipv6=off"
	for _, f := range forwards {
		backend += ",hostfwd=" + f
	}
	return NIC{
		Address: netip.MustParsePrefix("10.0.2.15/24"), Gateway: netip.MustParseAddr("10.0.2.2"), backend: backend,
	}
}

var taps atomic.Uint32

// InPlaceOf returns a NIC with which the guest takes over a lab host's address. The host itself loses that
// address. The NIC can be reused when the guest is restarted. It requires root.
func InPlaceOf(tb testing.TB, host *lab.Host) NIC {
	tb.Helper()
	name := fmt.Sprintf("tap%d", taps.Add(1))
	prefix := netip.PrefixFrom(host.Addr, 24)
	for _, args := range [][]string{
		{"link", "add", "bridge0", "type", "bridge"},
		{"address", "flush", "dev", "eth0"},
		{"link", "set", "eth0", "master", "bridge0"},
		{"tuntap", "add", "dev", name, "mode", "tap"},
		{"link", "set", name, "master", "bridge0"},
		{"link", "set", name, "up"},
		{"link", "set", "bridge0", "up"},
	} {
		if out, err := host.Command(tb.Context(), "ip", args...).CombinedOutput(); err != nil {
			tb.Fatalf("put a guest in place of %s: ip %v: %v\n%s", host.Name, args, err, out)
		}
	}

	return NIC{
		Address: prefix, Gateway: prefix.Masked().Addr().Next(),
		backend: "tap,script=no,downscript=no,ifname=" + name, host: host,
	}
}

// modules returns the kernel modules that the configuration needs.
func (c Config) modules() []string {
	list := []string{"virtio_pci", "virtio_console"}
	if len(c.NICs) > 0 {
		list = append(list, "virtio_net")
	}
	if len(c.Sticks) > 0 {
		list = append(list, "xhci-pci", "ftdi_sio")
	}
	if c.USBIP {
		list = append(list, "vhci-hcd", "cdc-acm", "cp210x", "ftdi_sio")
	}
	if c.Usr {
		list = append(list, "9pnet_virtio", "9p")
	}
	if c.Disk != "" {
		list = append(list, "virtio_blk", "crc32c_generic", "ext4")
	}
	return append(list, c.Modules...)
}

func (c Config) boot() wire.Boot {
	boot := wire.Boot{Hostname: c.Name, Disk: c.Disk != "", Usr: c.Usr}
	for i, n := range c.NICs {
		boot.Interfaces = append(boot.Interfaces, wire.Interface{MAC: mac(i, n), Address: n.Address, Gateway: n.Gateway})
	}
	return boot
}

// mac returns a MAC address for interface i that is unique among the guests on its network.
func mac(i int, n NIC) string {
	if !n.Address.Addr().Is4() {
		return fmt.Sprintf("52:54:00:00:00:%02x", i)
	}
	a := n.Address.Addr().As4()
	return fmt.Sprintf("52:54:%02x:%02x:%02x:%02x", i, a[1], a[2], a[3])
}
