package esphome

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// house is a Set with a configuration and devices that a test changes.
type house struct {
	*Set
	t       *testing.T
	config  configs.Config
	devices map[string]registry.Status // by name
}

func newHouse(t *testing.T) *house {
	h := &house{t: t, config: listing(), devices: map[string]registry.Status{}}
	h.Set, _ = open(t, func() configs.Config { return h.config })
	h.Set.config.Resolve = func(query string) (registry.Status, error) {
		name, _, _ := strings.Cut(query, "@")
		if status, ok := h.devices[name]; ok {
			return status, nil
		}
		return registry.Status{}, &registry.NotFoundError{Query: query}
	}
	return h
}

// plug publishes a stick at a USB port. serial may be empty.
func (h *house) plug(name, kind, port, serial string) {
	hardware := registry.Hardware{VID: "10c4", PID: "ea60", Port: port, Serial: serial}
	h.devices[name] = registry.Status{Owner: identity.NodeID{2}, Device: registry.Device{Name: name, Kind: kind, Hardware: hardware}}
}

func (h *house) rename(from, to string) {
	status := h.devices[from]
	status.Device.Name = to
	h.devices[to] = status
	delete(h.devices, from)
}

// list sets esphome.devices.
func (h *house) list(entries ...string) {
	h.config.ESPHome.Devices = entries
	h.hasQueried = true
	h.Update()
}

func (h *house) wantPorts(want map[string]uint16) {
	h.t.Helper()
	have := map[string]uint16{}
	for _, s := range h.Statuses() {
		have[s.Offer.Device] = s.Offer.Port
	}
	if !maps.Equal(have, want) {
		h.t.Errorf("the offered ports are %v, want %v", have, want)
	}
}

func TestPortNeverGoesToAnotherDevice(t *testing.T) {
	for name, plugOther := range map[string]func(*house){
		"different stick":             func(h *house) { h.plug("other", "zwave", "1-2", "T7W2I9N0") },
		"different kind, same socket": func(h *house) { h.plug("other", "meter", "1-1", "") },
		"same socket on another host": func(h *house) {
			h.plug("other", "zwave", "1-1", "")
			h.devices["other"] = registry.Status{Owner: identity.NodeID{3}, Device: h.devices["other"].Device}
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHouse(t)
			h.plug("lock", "zwave", "1-1", "")
			h.list("lock")
			h.list()

			plugOther(h)
			h.list("other")
			h.wantPorts(map[string]uint16{"other": 6061})
			h.list("other", "lock")
			h.wantPorts(map[string]uint16{"lock": 6060, "other": 6061})
		})
	}
}

func TestPortAndMACFollowTheirDevice(t *testing.T) {
	replace := func(h *house) {
		h.plug("lock", "zwave", "1-4", "N3W5T1CK")
		h.list("meter", "lock")
	}
	for name, scene := range map[string]struct {
		serial string
		change func(*house)
		entry  string
	}{
		"renamed":                {"K7Q2M9XA", func(h *house) { h.rename("lock", "door") }, "door"},
		"renamed without serial": {"", func(h *house) { h.rename("lock", "door") }, "door"},
		"both names listed":      {"", func(h *house) { h.rename("lock", "door"); h.list("meter", "lock", "door") }, "door"},
		"replaced":               {"K7Q2M9XA", replace, "lock"},
		"replaced and renamed":   {"K7Q2M9XA", func(h *house) { replace(h); h.rename("lock", "door") }, "door"},
		"replaced, with node":    {"K7Q2M9XA", replace, "lock@shed"},
		"both spellings listed":  {"K7Q2M9XA", func(h *house) { h.list("meter", "lock", "lock@shed") }, "lock@shed"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHouse(t)
			h.plug("meter", "meter", "1-1", "M3T3R001")
			h.plug("lock", "zwave", "1-2", scene.serial)
			h.list("meter", "lock")
			mac := h.Statuses()[0].Offer.MAC

			scene.change(h)
			h.list(scene.entry, "meter")
			h.wantPorts(map[string]uint16{"meter": 6060, scene.entry: 6061})
			if have := h.Statuses()[0].Offer.MAC; have != mac {
				t.Errorf("the MAC is %x, want %x as before", have, mac)
			}
		})
	}
}

// Release 0.11.0 may have stored one port for two devices. The one that has used it last keeps it.
func TestCollidingStoredPorts(t *testing.T) {
	for _, first := range [][]string{{"new"}, {"old", "new"}, {}} {
		h := newHouse(t)
		for _, name := range []string{"old", "new"} {
			h.plug(name, "zwave", name, "")
			h.list(name)
		}
		h.editSticks(func(all map[string]offeredStick) {
			for name, stick := range all {
				all[name] = offeredStick{Port: 6060, Stick: stick.Stick}
			}
		})

		h.list(first...)
		h.list("old", "new")
		h.wantPorts(map[string]uint16{"new": 6060, "old": 6061})
	}
}

// change edits a published device.
func (h *house) change(name string, edit func(*registry.Status)) {
	status := h.devices[name]
	edit(&status)
	h.devices[name] = status
}

func (h *house) macOf(entry string) [6]byte {
	h.t.Helper()
	for _, s := range h.Statuses() {
		if s.Offer.Device == entry {
			return s.Offer.MAC
		}
	}
	h.t.Fatalf("%s is not offered", entry)
	return [6]byte{}
}

func onOtherHost(s *registry.Status)   { s.Owner = identity.NodeID{3} }
func withOtherLine(s *registry.Status) { s.Device.RuleLine = "9600e81" }
func asBus(s *registry.Status)         { s.Device.Capabilities = []string{session.CapabilityModbus} }

func TestAdapterWithOtherEquipmentStartsAnew(t *testing.T) {
	for _, rewire := range []func(*registry.Status){withOtherLine, asBus} {
		for _, scene := range []struct {
			serial string
			want   map[string]uint16
		}{
			{"", map[string]uint16{"heatpump": 6061}},
			{"", map[string]uint16{"meter": 6060, "heatpump": 6061}},
			{"K7Q2M9XA", map[string]uint16{"heatpump": 6061}},
		} {
			h := newHouse(t)
			h.plug("meter", "serial", "1-1", scene.serial)
			h.list("meter")
			mac := h.macOf("meter")

			h.rename("meter", "heatpump")
			h.change("heatpump", rewire)
			h.list(slices.Sorted(maps.Keys(scene.want))...)
			h.wantPorts(scene.want)
			if h.macOf("heatpump") == mac {
				t.Errorf("%+v: the heat pump has the meter's MAC", scene)
			}
		}
	}
}

func TestFormerNameDoesNotPassOnItsPort(t *testing.T) {
	for _, serials := range [][2]string{{"K7Q2M9XA", "T7W2I9N0"}, {"", ""}} {
		for _, differ := range []func(*registry.Status){onOtherHost, withOtherLine} {
			for _, first := range [][]string{{"meter"}, {"p1"}, {"p1", "meter"}} {
				h := newHouse(t)
				h.plug("meter", "serial", "1-1", serials[0])
				h.list("meter")
				mac := h.macOf("meter")
				h.list()

				h.rename("meter", "p1")
				h.plug("meter", "serial", "1-2", serials[1])
				h.change("meter", differ)
				h.list(first...)
				h.list("meter", "p1")
				h.wantPorts(map[string]uint16{"p1": 6060, "meter": 6061})
				if h.macOf("p1") != mac || h.macOf("meter") == mac {
					t.Errorf("%q, %q first: p1 has the MAC %x and meter %x, want %x for p1 only", serials, first, h.macOf("p1"), h.macOf("meter"), mac)
				}
			}
		}
	}
}

func TestPortAfterChange(t *testing.T) {
	move := func(h *house) { h.change("meter", onOtherHost) }
	for name, scene := range map[string]struct {
		serial     string
		isDetached bool
		change     func(*house)
		entry      string
		want       uint16
	}{
		"unchanged":             {"", true, func(*house) {}, "meter", 6060},
		"line corrected":        {"", true, func(h *house) { h.change("meter", withOtherLine) }, "meter", 6060},
		"replaced":              {"K7Q2M9XA", true, func(h *house) { h.plug("meter", "serial", "1-4", "N3W5T1CK") }, "meter", 6060},
		"renamed":               {"", true, func(h *house) { h.rename("meter", "p1") }, "p1", 6060},
		"moved with serial":     {"K7Q2M9XA", true, move, "meter", 6060},
		"moved while offered":   {"", false, move, "meter", 6060},
		"moved while detached":  {"", true, move, "meter", 6061},
		"moved with a new name": {"", false, func(h *house) { move(h); h.rename("meter", "p1") }, "p1", 6061},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHouse(t)
			h.plug("meter", "serial", "1-1", scene.serial)
			h.list("meter")
			mac := h.macOf("meter")
			if scene.isDetached {
				h.list()
			}

			scene.change(h)
			h.list(scene.entry)
			h.wantPorts(map[string]uint16{scene.entry: scene.want})
			if isKept := h.macOf(scene.entry) == mac; isKept != (scene.want == 6060) {
				t.Errorf("the MAC is kept: %t; want it to stay with the port", isKept)
			}
		})
	}
}
