//go:build linux && !portable

package publish

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/inventory"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/registry"
)

// fakeHost has its own /sys and /dev, and a Publisher that opens no port.
type fakeHost struct {
	port.Host
	t      *testing.T
	config Config
	p      *Publisher
}

const zigbeeVID, zwaveVID = "10c4", "0658"

func newFakeHost(t *testing.T) *fakeHost {
	h := &fakeHost{t: t, Host: port.Host{Sysfs: t.TempDir(), Dev: t.TempDir()}}
	h.config.Ports.Look = func(string) error { return nil }
	h.config.OnUSBBuses = func(all []USBBus) { h.config.USBBuses = all }
	h.config.Policy.Profiles = []profile.Profile{
		{Name: "bee", Kind: "zigbee", Matches: []profile.Match{{VID: zigbeeVID}}, Line: line.Settings{Baud: 460800, DataBits: 8}},
		{Name: "wave", Kind: "zwave", Matches: []profile.Match{{VID: zwaveVID}}},
	}
	return h
}

func (h *fakeHost) must(errs ...error) {
	h.t.Helper()
	if err := errors.Join(errs...); err != nil {
		h.t.Fatal(err)
	}
}

func (h *fakeHost) write(name, text string) {
	path := filepath.Join(h.Sysfs, name)
	h.must(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600))
}

func (h *fakeHost) link(name, target string) {
	path := filepath.Join(h.Sysfs, name)
	h.must(os.MkdirAll(filepath.Dir(path), 0o700), os.Symlink(filepath.Join(h.Sysfs, target), path))
}

// usb adds a controller with a device in its first port, and returns the directory of the device's interface.
func (h *fakeHost) usb(controller string, bus int, vid string) string {
	hub, place := fmt.Sprintf("devices/%s/usb%d", controller, bus), fmt.Sprint(bus, "-1")
	device := hub + "/" + place
	h.write(hub+"/version", " 2.00")
	h.write(device+"/idVendor", vid)
	h.write(device+"/idProduct", "0001")
	h.write(device+"/authorized", "untouched")
	h.write(device+"/"+place+":1.0/bInterfaceNumber", "00")
	h.link("bus/usb/devices/"+filepath.Base(hub), hub)
	h.link("bus/usb/devices/"+place, device)
	return device + "/" + place + ":1.0"
}

// tty adds ttyUSB<minor> to sysfs.
func (h *fakeHost) tty(parent string, minor int) {
	name, number := fmt.Sprint("ttyUSB", minor), fmt.Sprint("188:", minor)
	dir := parent + "/tty/" + name
	h.write(dir+"/dev", number)
	h.link(dir+"/device", parent)
	h.link("class/tty/"+name, dir)
	h.link("dev/char/"+number, dir)
}

// node creates a device node for ttyUSB<minor>, and returns its path.
func (h *fakeHost) node(name string, minor uint32) string {
	path := filepath.Join(h.Dev, name)
	h.must(os.MkdirAll(filepath.Dir(path), 0o700))
	err := unix.Mknod(path, unix.S_IFCHR, int(unix.Mkdev(188, minor)))
	if errors.Is(err, os.ErrPermission) {
		h.t.Skip("needs root to create device nodes")
	}
	h.must(err)
	return path
}

func (h *fakeHost) start() { h.p = newOnHost(h.Host, h.config) }

// has checks the devices, each as "NAME NODE VID@PORT BAUD" or "NAME away", and stores their names.
func (h *fakeHost) has(want ...string) {
	h.t.Helper()
	found, err := h.p.config.Ports.Discover()
	h.must(err)
	wanted, _ := h.p.inventory.Wanted(h.p.policy, inventory.Listing{Ports: found, Paths: ruleset.NewPaths(h.p.config.Ports.Exists)})

	var have []string
	for name, w := range wanted {
		c := w.Candidate
		if !w.Openable() {
			have = append(have, name+" away")
			continue
		}
		have = append(have, fmt.Sprintf("%s %s %s@%s %d", name, strings.TrimPrefix(c.Path, h.Dev+"/"), c.Hardware.VID, c.Hardware.Port, w.Rule.Line.Baud))
		if h.p.deviceConfig.IsDisplaced(c) {
			h.t.Errorf("IsDisplaced(%s) = true, want false", name)
		}
	}

	slices.Sort(have)
	if !slices.Equal(have, want) {
		h.t.Errorf("devices %q, want %q", have, want)
	}

	h.config.Names = h.p.inventory.Saved().Names
}

// newContainer returns a host with an empty /dev. Its sysfs lists a Zigbee stick as ttyUSB0 and a Z-Wave stick as
// ttyUSB1.
func newContainer(t *testing.T) *fakeHost {
	h := newFakeHost(t)
	h.tty(h.usb("a", 1, zigbeeVID), 0)
	h.tty(h.usb("b", 2, zwaveVID), 1)
	return h
}

func TestRenamedNode(t *testing.T) {
	for _, name := range []string{"ttyUSB0", "ttyUSB1", "ttyUSB2", "radio", "serial/by-id/usb-stick", "only/in/a/rule"} {
		t.Run(name, func(t *testing.T) {
			h := newContainer(t)
			h.tty("devices/uart", 2)
			h.write("class/tty/console/active", "ttyUSB2")
			h.config.Policy.Rules = []profile.Rule{{Match: profile.Match{Path: h.Dev + "/only/in/a/rule"}}}
			path := h.node(name, 0)
			h.config.Ports.Exists = func(p string) bool { return p == path }
			h.start()

			h.has("node-zigbee " + name + " 10c4@1-1 460800")
			for _, what := range []string{path, filepath.Base(path)} {
				if c, err := h.p.inventory.Snapshot().PortNamed(what, true); err != nil || c.Hardware.VID != zigbeeVID {
					t.Errorf("portNamed(%s) = %+v, %v, want the Zigbee stick", what, c, err)
				}
			}
			for _, one := range h.p.Ports() {
				if one.Device == "" && one.Path == path {
					t.Errorf("the unpublished port %+v has the path of the Zigbee stick's device node", one)
				}
				if one.Hardware.VID == zwaveVID && one.Skip != SkipNotInDev {
					t.Errorf("Skip of the Z-Wave stick = %q, want %q", one.Skip, SkipNotInDev)
				}
			}
		})
	}
}

func TestNameOfWrongStickDoesNotFollowNode(t *testing.T) {
	h := newContainer(t)
	wrong := profile.Candidate{Path: h.node("ttyUSB1", 0), Hardware: registry.Hardware{VID: zwaveVID, PID: "0001", Interface: "00", Port: "2-1"}}
	h.config.Names = []Named{{Name: "node-zwave", Base: "node-zwave", Opened: true, Candidate: wrong}}
	h.start()
	h.has("node-zigbee ttyUSB1 10c4@1-1 460800", "node-zwave away")
	if !h.p.deviceConfig.IsDisplaced(wrong) {
		t.Error("the Z-Wave device may open the node of the Zigbee stick")
	}
	h.node("ttyUSB0", 1)
	h.has("node-zigbee ttyUSB1 10c4@1-1 460800", "node-zwave ttyUSB0 0658@2-1 0")
}

func TestPortStoredByPathStays(t *testing.T) {
	const unchanged = "radio stick @ 0"
	h := newContainer(t)
	path := h.node("stick", 0)
	byPath, byHardware := profile.Rule{Match: profile.Match{Path: path}, Name: "radio"}, profile.Rule{Match: profile.Match{VID: zigbeeVID}, Name: "radio"}
	h.config.Names = []Named{{Name: "radio", Base: "radio", RulePath: path, Candidate: profile.Candidate{Path: path}}}
	h.config.Policy.Choices = []profile.Choice{{Match: byPath.Match, Name: "radio"}}
	h.start()
	h.has(unchanged)
	_, err := h.p.inventory.Decide("radio", profile.Choice{Unpublished: true})
	h.must(err)
	h.has() // the stick must not be republished through its profile

	h.config.Policy.Choices = nil
	for _, rules := range [][]profile.Rule{{byPath}, {byHardware, byPath}} {
		h.config.Policy.Rules = rules
		h.start()
		h.has(unchanged)
	}

	h.config.Policy.Rules = []profile.Rule{byHardware}
	h.p.Update(h.config.Policy)
	h.has("radio stick 10c4@1-1 460800")
	h.start()
	h.has("radio stick 10c4@1-1 460800")
}

// Publishing a port must not change its Candidate, because Publish uses that to look the port up again.
func TestRenamedUARTStaysTheSameWhenPublished(t *testing.T) {
	h := newFakeHost(t)
	h.tty("devices/uart", 0)
	h.link("devices/uart/driver", "bus/amba/drivers/uart-pl011")
	path := h.node("hat", 0)
	h.start()
	h.has()
	c, err := h.p.inventory.Decide(path, profile.Choice{Name: "radio"})
	h.must(err)
	h.has("radio hat @ 0")
	if one := portOf(h.p.Ports(), c); one.Device != "radio" {
		t.Errorf("published port = %+v, want the device radio", one)
	}
}

func TestNodeOfUnpluggedStickIsNoPort(t *testing.T) {
	h := newContainer(t)
	h.config.Policy.Rules = []profile.Rule{{Match: profile.Match{Path: h.node("stick", 0)}, Name: "radio"}}
	h.start()
	h.has("radio stick 10c4@1-1 460800")
	h.must(os.Rename(h.Sysfs+"/devices/a", h.Sysfs+"/unplugged"))
	h.has("radio away")
	h.must(os.Rename(h.Sysfs+"/unplugged", h.Sysfs+"/devices/a"))
	h.has("radio stick 10c4@1-1 460800")
}

func TestSwappedBuses(t *testing.T) {
	h := newFakeHost(t)
	h.node("ttyUSB0", 0)
	h.node("ttyUSB1", 1)
	boot := func(controllers ...string) {
		h.Sysfs = t.TempDir()
		for i, controller := range controllers {
			h.tty(h.usb(controller, i+1, zwaveVID), i)
		}
		h.start()
	}
	isReplugged := func(kernelPlace string) bool {
		text, err := os.ReadFile(h.Sysfs + "/bus/usb/devices/" + kernelPlace + "/authorized")
		h.must(err)
		return string(text) == "1"
	}

	boot("a", "b")
	h.has("node-zwave ttyUSB0 0658@1-1 0", "node-zwave-2 ttyUSB1 0658@2-1 0")

	boot("b", "a")
	h.has("node-zwave ttyUSB1 0658@1-1 0", "node-zwave-2 ttyUSB0 0658@2-1 0")
	if _, err := h.p.config.Ports.Replug("1-1", "0658:0001"); err != nil || !isReplugged("2-1") || isReplugged("1-1") {
		t.Errorf("replug must reach only the kernel's 2-1; error: %v", err)
	}

	boot("b")
	h.has("node-zwave away", "node-zwave-2 ttyUSB0 0658@2-1 0")
	if _, err := h.p.config.Ports.Replug("1-1", "0658:0001"); !errors.Is(err, port.ErrGone) || isReplugged("1-1") {
		t.Errorf("replug on a missing controller must reach no stick; error: %v", err)
	}
}

func TestSticksWithoutTTY(t *testing.T) {
	h := newFakeHost(t)
	h.config.Policy.Rules = []profile.Rule{{Match: profile.Match{VID: "1209"}}}
	h.usb("missing module", 1, zigbeeVID)
	h.write(h.usb("missing CDC module", 2, zwaveVID)+"/bInterfaceClass", "02")
	h.link(h.usb("brltty", 3, zigbeeVID)+"/driver", "bus/usb/drivers/usbfs")
	h.write(h.usb("USBGuard", 4, zigbeeVID)+"/../authorized", "0")
	h.usb("known by a rule", 5, "1209")
	h.usb("unknown", 6, "ffff")
	h.link(h.usb("disk", 7, zigbeeVID)+"/driver", "bus/usb/drivers/usb-storage")
	h.tty(h.usb("has a tty", 8, zigbeeVID), 0)

	h.start()
	h.has()

	want := map[string]string{"1-1": "modprobe cp210x", "2-1": "modprobe cdc_acm", "3-1": "stop that program", "4-1": "USBGuard", "5-1": "load its kernel module"}
	for _, one := range h.p.Ports() {
		advice, isWanted := want[one.Hardware.Port]
		if (one.Skip == SkipNoTTY) != isWanted || !strings.Contains(one.Next, advice) {
			t.Errorf("port = %+v, want SkipNoTTY: %v, and the advice %q", one, isWanted, advice)
		}
		delete(want, one.Hardware.Port)
	}
	if len(want) > 0 {
		t.Errorf("not listed: %v", want)
	}
}
