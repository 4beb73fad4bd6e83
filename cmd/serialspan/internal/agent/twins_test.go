package agent_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/registry"
)

// Two sticks on different hosts share a serial number that looks unique. When one is unplugged, its name must not
// resolve to the other.
func TestTwinsOnTwoMachines(t *testing.T) {
	for what, rule := range map[string]string{"default names": "", "one literal name": "stick"} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newClusterFixture(t, meshtest.Link{})
				start := func(s *stick, name string, join []string) *node {
					n := s.node(name, join)
					n.change = func(c *configs.Config) {
						c.Devices.Rules = []configs.Rule{{Match: profile.Match{VID: stickUSB.VID}, Name: rule}}
					}
					s.plug(name)
					f.start(n)
					time.Sleep(10 * time.Second)
					return n
				}

				one, name := newStick(), map[string]string{"": "garage-serial", "stick": "stick"}[rule]
				garage := start(one, "garage", nil)
				join := []string{garage.addr.String()}
				server := f.start(&node{name: "server", join: join})
				time.Sleep(10 * time.Second)
				if _, err := server.Accept(name); err != nil {
					t.Fatal(err)
				}

				start(newStick(), "shed", join)
				one.plug("")
				time.Sleep(time.Minute)
				if r, err := server.Resolve(name); err == nil {
					t.Errorf("%s leads to the stick of %s", name, r.Device.Node)
				}

				one.plug("garage")
				time.Sleep(time.Second)
				if r, err := server.Resolve(name); err != nil || r.Device.Node != "garage" || r.Device.HasUniqueSerial() {
					t.Errorf("after replugging: got %+v, %v; want the stick on garage, with its serial number marked as shared", r.Device, err)
				}
			})
		})
	}
}

// usbStick returns a discovered USB stick that has a manufacturer string.
func usbStick(serial, port string) profile.Candidate {
	return profile.Candidate{
		Path: "/dev/ttyUSB-" + port, Manufacturer: "Maker", Release: 0x100, Class: 0xff,
		Hardware: registry.Hardware{VID: "0403", PID: "6001", Serial: serial, Interface: "00", Port: port},
	}
}

// offering returns a node that publishes its sticks as "at-PORT", and offers the given entries to Home Assistant.
// Its listen address is deliberately not local, because a real socket would block virtual time.
func offering(name string, entries []string, sticks ...profile.Candidate) *node {
	return &node{
		name: name, discover: func() ([]profile.Candidate, error) { return sticks, nil },
		change: func(c *configs.Config) {
			for _, s := range sticks {
				c.Devices.Rules = append(c.Devices.Rules, configs.Rule{Match: profile.Match{Port: s.Hardware.Port}, Name: "at-" + s.Hardware.Port})
			}
			c.ESPHome.Devices, c.ESPHome.MDNS, c.ESPHome.Listen = entries, false, "192.0.2.1:6060"
		},
	}
}

// offersOf starts a node, and returns its offers when they have settled.
func (f *clusterFixture) offersOf(n *node) map[string]homeassistant.Offer {
	f.start(n)
	time.Sleep(15 * time.Second)
	return n.Offers()
}

// restarted stops old, and gives its state and address to n.
func restarted(old, n *node) *node {
	old.stop()
	n.dir, n.addr = old.dir, old.addr
	return n
}

// Sticks that version 0.1.0 offered keep their MAC address and get no manufacturer, because ZHA has stored their
// names without one. A stick with a duplicate serial number, which 0.1.0 refused, gets a new identity.
func TestIdentityOfRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{})
		sticks := []profile.Candidate{usbStick("533D004242", "1"), usbStick("533D004242", "2"), usbStick("A53X7K", "3"), usbStick("B77Q2M", "4")}
		stored, macs := map[string]any{}, map[string][6]byte{}
		for i, s := range sticks[:3] {
			d := registry.Device{Name: "at-" + s.Hardware.Port, Kind: "serial", Hardware: s.Hardware}
			stored[d.Name], macs[d.Name] = map[string]any{"port": 6060 + i, "stick": d}, homeassistant.IdentityOf("", d).MAC
		}

		n := f.start(offering("garage", nil))
		n = restarted(n, offering("garage", []string{"at-2", "at-1", "at-3", "at-4"}, sticks...))
		data, err := json.Marshal(map[string]any{"devices": stored})
		if err == nil {
			err = os.WriteFile(filepath.Join(n.dir, "esphome.json"), data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}

		first := f.offersOf(n)
		for entry, isOld := range map[string]bool{"at-1": false, "at-2": true, "at-3": true, "at-4": false} {
			o, ok := first[entry]
			if !ok || (o.MAC == macs[entry]) != isOld || (o.Stick.USB == registry.USB{}) != isOld {
				t.Errorf("%s: offered=%v, MAC %x, USB %+v; want it offered, with the 0.1.0 identity = %v", entry, ok, o.MAC, o.Stick.USB, isOld)
			}
		}
		if have, want := first["at-4"].Stick.USB, (registry.USB{Maker: "Maker", Release: 0x100, Class: 0xff}); have != want {
			t.Errorf("a new stick has %+v, want %+v", have, want)
		}

		again := f.offersOf(restarted(n, offering("garage", []string{"at-1", "at-2", "at-3@garage", "at-4"}, sticks...)))
		for entry, before := range map[string]string{"at-1": "at-1", "at-2": "at-2", "at-3@garage": "at-3", "at-4": "at-4"} {
			if o := again[entry]; o.MAC != first[before].MAC || o.Stick.USB != first[before].Stick.USB {
				t.Errorf("%s after reordering: got MAC %x and USB %+v, want %x and %+v", entry, o.MAC, o.Stick.USB, first[before].MAC, first[before].Stick.USB)
			}
		}
	})
}

// Two identical sticks are offered to Home Assistant as separate devices, even if they have the same name. Two
// entries for the same stick produce one offer.
func TestOfferedTwins(t *testing.T) {
	for _, serial := range []string{"533D004242", "A53X7K", ""} {
		t.Run(fmt.Sprintf("serial number %q", serial), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newClusterFixture(t, meshtest.Link{})
				shed := f.start(offering("shed", nil, usbStick(serial, "1")))
				garage := offering("garage", []string{"at-1@garage", "at-1@shed", "at-2", "at-2@garage"}, usbStick(serial, "1"), usbStick("B77Q2M", "2"))
				garage.join = []string{shed.addr.String()}
				all := f.offersOf(garage)
				if len(all) != 3 || all["at-1@garage"].MAC == all["at-1@shed"].MAC || all["at-2"].Device == "" {
					t.Errorf("the offers are %+v, want at-2 and both at-1 sticks with different MACs", all)
				}
			})
		})
	}
}

// An agent that takes over an ESPHome offer keeps the identity that the first agent used.
func TestIdentityAtASecondAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{})
		stick := usbStick("A53X7K", "1")
		before := stick
		before.Manufacturer = "" // an owner on version 0.1.0 does not report it
		garage := f.start(offering("garage", nil, before))
		first, second := offering("first", []string{"at-1"}), offering("second", []string{"at-1"})
		first.join, second.join = []string{garage.addr.String()}, []string{garage.addr.String()}
		want := f.offersOf(first)["at-1"]

		f.offersOf(restarted(garage, offering("garage", nil, stick)))
		if all := f.offersOf(second); len(all) > 0 {
			t.Errorf("the second agent offers %+v while the first is running, want nothing", all)
		}

		first.stop()
		time.Sleep(time.Minute)
		if have := second.Offers()["at-1"]; have.Device == "" || have.MAC != want.MAC || have.Stick.USB != want.Stick.USB {
			t.Errorf("the offer after the takeover is %+v, want %+v", have, want)
		}
	})
}

// An offered UART advertises modem lines before it has ever been opened. The offer also includes the address and
// port of its TCP attachment.
func TestOfferedUART(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{})
		n := offering("garage", []string{"hat"})
		n.discover = func() ([]profile.Candidate, error) {
			return []profile.Candidate{{Path: stickPath, Driver: "uart-pl011"}}, nil
		}
		base := n.change
		n.change = func(c *configs.Config) {
			base(c)
			c.Devices.Rules = []configs.Rule{{Match: profile.Match{Path: stickPath}, Name: "hat"}}
			c.Attachments = []client.AttachmentSpec{{Device: "hat", TCP: "192.0.2.1:6638", Expose: true}}
		}

		o := f.offersOf(n)["hat"]
		if !slices.Contains(o.Stick.Capabilities, session.CapabilityModem) || o.Coordinator != 6638 || o.CoordinatorAddress.String() != "192.0.2.1" {
			t.Errorf("the offer is %+v, want modem lines and the coordinator 192.0.2.1:6638", o)
		}
	})
}
