package port_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
)

// replugged is a sysfs tree with three sticks: one on root port 1, which shares its power with a USB 3 port; one
// on port 2 of a hub; and one that is also a disk.
const replugged = `
bus/usb/devices/usb1 -> devices/usb1
bus/usb/devices/1-1 -> devices/usb1/1-1
bus/usb/devices/1-2 -> devices/usb1/1-2
bus/usb/devices/1-2.2 -> devices/usb1/1-2/1-2.2
bus/usb/devices/1-2.3 -> devices/usb1/1-2/1-2.3
devices/usb2/2-0:1.0/usb2-port1/disable = 0
devices/usb1/1-0:1.0/usb1-port1/disable = 0
devices/usb1/1-0:1.0/usb1-port1/peer -> devices/usb2/2-0:1.0/usb2-port1
devices/usb1/1-1/idVendor = 0658
devices/usb1/1-1/idProduct = 0200
devices/usb1/1-1/authorized = 1
devices/usb1/1-1/1-1:1.0/driver -> bus/usb/drivers/cdc_acm
devices/usb1/1-1/1-1:1.1/driver -> bus/usb/drivers/cdc_acm
devices/usb1/1-2/1-2:1.0/1-2-port2/disable = 0
devices/usb1/1-2/1-2:1.0/1-2-port4/disable = 0
devices/usb1/1-2/1-2.2/idVendor = 10c4
devices/usb1/1-2/1-2.2/idProduct = ea60
devices/usb1/1-2/1-2.2/authorized = 1
devices/usb1/1-2/1-2.3/idVendor = 1209
devices/usb1/1-2/1-2.3/idProduct = 0001
devices/usb1/1-2/1-2.3/1-2.3:1.0/driver -> bus/usb/drivers/cdc_acm
devices/usb1/1-2/1-2.3/1-2.3:1.2/driver -> bus/usb/drivers/usb-storage
bus/usb/drivers/cdc_acm/bind = -
bus/usb/drivers/usb-storage/bind = -
`

// TestReplug checks that Replug power-cycles a port if its hub has per-port switching, and otherwise makes the
// kernel re-enumerate the stick.
func TestReplug(t *testing.T) {
	switches, ganged := []byte{9, 0x29, 4, 0x09, 0}, []byte{9, 0x29, 4, 0x08, 0}
	for _, test := range []struct {
		name, place, ids string
		hub              []byte // hub descriptor, or nil if the hub does not respond
		extra            string // additional sysfs entries
		off              string // ports whose power was switched off
		err              error
	}{
		{"a hub with switches", "1-2.2", "10c4:ea60", switches, "", "1-2-port2", nil},
		{"a socket for USB 3", "1-1", "0658:0200", switches, "", "usb1-port1 usb2-port1", nil},
		{"a USB 3 disk in the same socket", "1-1", "0658:0200", switches, "devices/usb2/2-0:1.0/usb2-port1/device/x = -", "", nil},
		{"a hub with one switch for all", "1-2.2", "10c4:ea60", ganged, "", "", nil},
		{"a hub that does not answer", "1-2.2", "10c4:ea60", nil, "", "", nil},
		{"a stick that crashed", "1-2.4", "10c4:ea60", switches, "", "1-2-port4", nil},
		{"a stick that is gone, without a switch", "1-2.4", "10c4:ea60", ganged, "", "", port.ErrGone},
		{"another stick", "1-2.2", "0658:0200", switches, "", "", port.ErrOther},
		{"a stick with a disk", "1-2.3", "1209:0001", switches, "", "", port.ErrNotAlone},
	} {
		t.Run(test.name, func(t *testing.T) {
			root := sysfs(t, replugged+test.extra)
			ports, _ := filepath.Glob(filepath.Join(root, "devices/usb*/*/*-port*"))
			more, _ := filepath.Glob(filepath.Join(root, "devices/usb*/*/*/*-port*"))
			ports = append(more, ports...)
			disabled := func() string {
				var off []string
				for _, p := range ports {
					if text, err := os.ReadFile(filepath.Join(p, "disable")); err != nil || text[0] == '1' {
						off = append(off, filepath.Base(p))
					}
				}
				return strings.Join(off, " ")
			}

			var off string
			usb := port.USB{
				Sysfs: root, Pause: func(time.Duration) { off = disabled() },
				AskHub: func(string) ([]byte, error) { return test.hub, nil },
			}
			switched, err := usb.Replug(test.place, test.ids)
			if !errors.Is(err, test.err) || switched != (test.off != "") || off != test.off {
				t.Errorf("switched: %v, off: %q, %v; want %q, %v", switched, off, err, test.off, test.err)
			}

			if left := disabled(); left != "" {
				t.Errorf("ports left without power: %s, want none", left)
			}
			if text, err := os.ReadFile(filepath.Join(root, "devices/usb1/1-1/authorized")); err != nil || text[0] != '1' {
				t.Errorf("authorized = %q, %v, want 1", text, err)
			}
		})
	}
}
