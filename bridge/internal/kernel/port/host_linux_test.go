//go:build !portable

package port_test

import (
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
)

func TestHostAt(t *testing.T) {
	root := sysfs(t, machine+`
class/tty/usb!tty0 -> devices/usb1/1-5/1-5:1.0/tty/usb!tty0
devices/usb1/1-5/1-5:1.0/tty/usb!tty0/uevent = DEVNAME=usb/tty0
devices/usb1/1-5/1-5:1.0/tty/usb!tty0/device -> devices/usb1/1-5/1-5:1.0
`)
	host := port.Host{Sysfs: root, Dev: "/dev"}
	all, err := port.Discover(root)
	if err != nil || len(all) != 10 {
		t.Fatalf("Discover gives %+v, %v; want 10 ports", all, err)
	}

	for _, want := range all {
		if have := host.At(want.Path); !slices.Equal(have, []port.Candidate{want}) {
			t.Errorf("at %s is %+v, want %+v", want.Path, have, want)
		}
	}
	for _, path := range []string{"/dev/ttyUSB1", "/dev/ttyUSB97", "/dev/ttyUSB99", "/dev/tty0", "/tmp/ttyUSB0", ""} {
		if have := host.At(path); len(have) != 0 {
			t.Errorf("at %q is %+v, want no port", path, have)
		}
	}
}

func TestBuses(t *testing.T) {
	root := sysfs(t, `
bus/usb/devices/usb10 -> devices/pci0000:00/0000:00:14.0/usb10
bus/usb/devices/usb2 -> devices/pci0000:00/0000:00:14.0/usb2
bus/usb/devices/usb3 -> devices/platform/usb0/fe800000.usb/xhci-hcd.7.auto/usb3
bus/usb/devices/usb4 -> devices/gone/usb4
devices/pci0000:00/0000:00:14.0/usb10/version =  3.10
devices/pci0000:00/0000:00:14.0/usb2/version =  2.00
devices/platform/usb0/fe800000.usb/xhci-hcd.7.auto/usb3/version =  2.00
`)

	want := []port.Bus{
		{Controller: "pci0000:00/0000:00:14.0", Version: "2", Number: 2},
		{Controller: "platform/usb0/fe800000.usb/xhci-hcd", Version: "2", Number: 3},
		{Controller: "pci0000:00/0000:00:14.0", Version: "3", Number: 10},
	}
	if have := (port.Host{Sysfs: root}).Buses(); !slices.Equal(have, want) {
		t.Errorf("buses %+v, want %+v", have, want)
	}

	want = []port.Bus{{Controller: "pci0000:00/0000:00:14.0", Number: 1}}
	if have := (port.Host{Sysfs: sysfs(t, machine)}).Buses(); !slices.Equal(have, want) {
		t.Errorf("without /sys/bus: %+v, want %+v", have, want)
	}
}
