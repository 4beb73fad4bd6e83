package esphome

import (
	"maps"
	"strings"
	"testing"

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
