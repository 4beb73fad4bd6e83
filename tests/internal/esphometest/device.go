package esphometest

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// Port is one of the firmware's ports.
type Port string

// The firmware's ports. Only Console has DTR and RTS.
const (
	RS485   Port = "RS485"
	Console Port = "RS-232 Port 1"
	Zigbee  Port = "Zigbee"
	ZWave   Port = "zwave"
)

// Ports lists the ports in the order of their UARTs.
var Ports = []Port{RS485, Console, Zigbee, ZWave}

// Device is the firmware on a host of its own.
type Device struct {
	Host    *lab.Host
	KeyFile string // contains Key

	tb      testing.TB
	ttys    []string
	process *lab.Process
}

// Start starts the firmware. ttys has the path of the device on each port; the other ports get a silent one.
func Start(tb testing.TB, host *lab.Host, ttys map[Port]string) *Device {
	tb.Helper()
	d := &Device{Host: host, KeyFile: filepath.Join(tb.TempDir(), "garage.key"), tb: tb}
	if err := os.WriteFile(d.KeyFile, []byte(Key+"\n"), 0o600); err != nil {
		tb.Fatal(err)
	}
	for _, port := range Ports {
		if ttys[port] == "" {
			d.ttys = append(d.ttys, lab.NewTTY(tb).Path)
		} else {
			d.ttys = append(d.ttys, ttys[port])
		}
	}

	// A chip has a small send buffer, sends one segment at a time, and forgets its connections when it loses power.
	host.IP("link set eth0 gso_max_segs 1")
	limits := host.Command(tb.Context(), "sysctl", "-qw", "net.ipv4.tcp_wmem=4096 5744 5744", "net.ipv4.tcp_orphan_retries=1")
	if out, err := limits.CombinedOutput(); err != nil {
		tb.Fatalf("limit the host's TCP: %v: %s", err, out)
	}
	d.Boot()
	return d
}

// Boot starts the firmware again after Kill, and waits until it listens.
func (d *Device) Boot() {
	d.tb.Helper()
	script := "mount -t tmpfs tmpfs /run; "
	for i, tty := range d.ttys {
		script += fmt.Sprintf("ln -s %s /run/uart%d; ", tty, i+1)
	}
	script += `ESPHOME_PREFDIR=/run/flash exec stdbuf -oL "$0"`
	d.process = lab.Run(d.tb, d.Host, "unshare", "--mount", "--propagation", "private", "sh", "-ec", script, Firmware(d.tb))
	wait.Until(d.tb, "the firmware to start", func() bool { return strings.Contains(d.Log(), "setup() finished") })
}

// Kill ends the firmware at once.
func (d *Device) Kill() { _ = unix.Kill(d.process.PID, unix.SIGKILL) }

// Log returns what the firmware has logged since it last started.
func (d *Device) Log() string { return d.process.Output() }

// Address returns the address with which a port is published.
func (d *Device) Address(port Port) string {
	return fmt.Sprintf("esphome://%s/%s", d.Host.Addr, url.PathEscape(string(port)))
}
