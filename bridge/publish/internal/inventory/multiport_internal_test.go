package inventory

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry"
)

// quad returns the four ttys of a single-interface adapter, starting at /dev/ttyUSB<first>.
func quad(serial, port string, first int) (ttys []profile.Candidate) {
	for n := range 4 {
		ttys = append(ttys, profile.Candidate{
			Path: fmt.Sprint("/dev/ttyUSB", first+n), PortNumber: uint8(n),
			Hardware: registry.Hardware{VID: "9710", PID: "7840", Serial: serial, Interface: "00", Port: port},
		})
	}
	return ttys
}

// asReleased returns the ttys as the inventory of 0.2.0 sees them: without their port numbers.
func asReleased(ttys []profile.Candidate) []profile.Candidate {
	ttys = slices.Clone(ttys)
	for i := range ttys {
		ttys[i].PortNumber = 0
	}
	return ttys
}

// restart recreates the inventory from its saved state. edit may change the saved choices.
func (m *machine) restart(edit ...func([]profile.Choice)) {
	m.t.Helper()
	saved, err := json.Marshal(m.kept)
	if m.kept = nil; err != nil || json.Unmarshal(saved, &m.kept) != nil {
		m.t.Fatalf("JSON round trip of the names %s failed (encoding error: %v)", saved, err)
	}

	m.policy.Choices = m.found.savedChoices()
	for _, change := range edit {
		change(m.policy.Choices)
	}
	m.start()
	config := m.found.config
	config.Policy = m.policy
	m.found = New(config)
	m.policy = m.found.policy.Policy
	time.Sleep(settleTime)
}

// serves checks which devices are plugged in, written as NAME=N for /dev/ttyUSBN. It returns their registry
// entries.
func (m *machine) serves(what string, there []profile.Candidate, want string) map[string]registry.Device {
	m.t.Helper()
	m.found.policy.Policy = m.policy
	wanted, _ := rescan(m.found, there)
	var have []string
	devices, twins := map[string]registry.Device{}, m.found.NamesOfTwins()
	for name, w := range wanted {
		if w.Present {
			have = append(have, name+"="+strings.TrimPrefix(w.Candidate.Path, "/dev/ttyUSB"))
			devices[name] = registry.Device{Hardware: w.Candidate.Hardware, HasTwin: twins[name]}
		}
	}
	if slices.Sort(have); strings.Join(have, " ") != want {
		m.t.Errorf("%s: devices = %q, want %s", what, have, want)
	}
	m.kept, m.policy = m.found.sticks.names(), m.found.policy.Policy
	return devices
}

func withMultiport(t *testing.T, rules []profile.Rule, test func(m *machine, serial string)) {
	for _, serial := range []string{"", "TP4X91C7"} {
		t.Run("serial="+serial, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &machine{t: t, policy: profile.Policy{Rules: rules}}
				m.start()
				test(m, serial)
			})
		})
	}
}

var allOfModel = []profile.Rule{{Match: profile.Match{VID: "9710"}, Name: "a"}}

func TestEachTTYIsADevice(t *testing.T) {
	withMultiport(t, allOfModel, func(m *machine, serial string) {
		devices := m.serves("at first", quad(serial, "1-2", 0), "a-2=0 a-3=1 a-4=2 a=3")
		for one, a := range devices {
			for other, b := range devices {
				if one != other && (a.Hardware == b.Hardware || a.Hardware.IsSameStick(b.Hardware)) {
					m.t.Errorf("%s and %s have the hardware %+v and %+v, want them distinguishable", one, other, a.Hardware, b.Hardware)
				}
				if a.HasTwin {
					m.t.Errorf("%s: HasTwin = true, want false", one)
				}
			}
		}

		m.serves("half pulled out", quad(serial, "1-2", 0)[:1], "a-2=0")
		m.serves("pulled out", nil, "")
		m.serves("at another USB port, with paths that sort otherwise", quad(serial, "1-3", 8), "a-2=8 a-3=9 a-4=10 a=11")
		m.restart()
		m.serves("after a restart", quad(serial, "1-3", 7), "a-2=7 a-3=8 a-4=9 a=10")
	})
}

func TestMultiportNameOfRelease(t *testing.T) {
	for _, test := range []struct {
		stored, now int
		before      string
		after       string
	}{
		{0, 0, "a=3", "a-2=0 a-3=1 a-4=2 a=3"},
		{0, 2, "a=3", "a-2=2 a-3=3 a-4=4 a=5"},
		{0, 8, "a=3", "a-2=8 a-3=9 a-4=10 a=11"},
		{8, 8, "a=9", "a-2=8 a-3=10 a-4=11 a=9"},
	} {
		withMultiport(t, allOfModel, func(m *machine, serial string) {
			before := m.serves("0.2.0", asReleased(quad(serial, "1-2", test.stored)), test.before)["a"]
			m.restart()
			if after := m.serves("after the update", quad(serial, "1-2", test.now), test.after)["a"]; after.Hardware != before.Hardware {
				m.t.Errorf("hardware after the update = %+v, want %+v as before", after.Hardware, before.Hardware)
			}

			m.restart()
			m.serves("after a restart", quad(serial, "1-2", test.now), test.after)
		})
	}
}

// The names stay with their ttys after these are renumbered, although ttyUSB9 then sorts last.
func TestMultiportWithOtherPaths(t *testing.T) {
	withMultiport(t, allOfModel, func(m *machine, serial string) {
		const all = "a-2=8 a-3=9 a-4=10 door=11"
		m.serves("at first", quad(serial, "1-2", 0), "a-2=0 a-3=1 a-4=2 a=3")
		if _, err := m.found.Decide("ttyUSB3", profile.Choice{Name: "door"}); err != nil {
			m.t.Fatal(err)
		}
		m.policy = m.found.policy.Policy

		ttys := quad(serial, "1-2", 8)
		door := m.serves("with other paths", ttys, all)["door"]
		m.restart()
		if again := m.serves("after a restart", ttys, all)["door"]; again.Hardware != door.Hardware || door.Hardware.Interface != "00" {
			m.t.Errorf("main tty after a restart = %+v, want %+v with interface 00", again, door)
		}

		m.serves("half pulled out", ttys[2:], "a-4=10 door=11")
		m.serves("pulled out", nil, "")
		m.restart()
		m.serves("away at the start", nil, "")

		m.restart()
		m.serves("back after a restart", ttys, all)
	})
}

// Releases up to 0.12.0 save the main tty's marker with one of three paths, and read each of them.
func TestStoredMarkers(t *testing.T) {
	for _, path := range []string{"", "/dev/ttyUSB9", "/dev/serialspan-none"} {
		withMultiport(t, allOfModel, func(m *machine, serial string) {
			m.serves("at first", quad(serial, "1-2", 8), "a-2=8 a-3=10 a-4=11 a=9")
			m.restart(func(saved []profile.Choice) {
				if len(saved) != 1 || saved[0].Name != "main-tty-1-of-4" || !saved[0].Unpublished || saved[0].Match.Path != "" {
					m.t.Fatalf("saved choices = %+v, want only the marker of tty 1, without a path", saved)
				}
				saved[0].Match.Path = path
			})
			m.serves("from a marker with the path "+path, quad(serial, "1-2", 0), "a-2=0 a-3=2 a-4=3 a=1")
		})
	}
}

// If an adapter's main tty is not its last one, other hosts may use the same Hardware for a different tty. Its
// serial number must then not count as unique.
func TestUnusualMainTTY(t *testing.T) {
	withMultiport(t, allOfModel, func(m *machine, serial string) {
		if main := m.serves("at first", quad(serial, "1-2", 8), "a-2=8 a-3=10 a-4=11 a=9")["a"]; main.HasUniqueSerial() {
			m.t.Errorf("HasUniqueSerial of %+v = true, want false", main)
		}
		m.restart()
		m.serves("with other paths", quad(serial, "1-2", 0), "a-2=0 a-3=2 a-4=3 a=1")
	})
}

func TestMultiportByRulesAndChoices(t *testing.T) {
	rules := []profile.Rule{
		{Match: profile.Match{Path: "/dev/ttyUSB0"}, Name: "path"},
		{Match: profile.Match{VID: "9710", Interface: "00.1"}, Name: "second"},
		{Match: profile.Match{VID: "9710", Interface: "00"}, Name: "plain"},
	}

	withMultiport(t, rules, func(m *machine, serial string) {
		ttys := quad(serial, "1-2", 0)
		for n := range 3 { // a scan may run before the driver has created all the ttys
			m.found.policy.Policy = m.policy
			rescan(m.found, ttys[:n+1])
		}
		m.serves("by rules", ttys, "path=0 plain=3 second=1")
		if here, _ := m.found.Snapshot().Ports(); len(here) != 4 {
			m.t.Errorf("ports = %+v, want 4", here)
		}

		if _, err := m.found.Decide("ttyUSB2", profile.Choice{Name: "chosen"}); err != nil {
			m.t.Fatal(err)
		}
		m.policy = m.found.policy.Policy
		m.serves("by a choice", ttys, "chosen=2 path=0 plain=3 second=1")

		m.policy.Rules = slices.Clone(rules)
		m.policy.Rules[2].Match.Interface = "00.3"
		m.restart()
		m.serves("the main tty by its number", ttys, "chosen=2 path=0 plain=3 second=1")
	})
}

// When one of an adapter's ttys disappears from a container's /dev, its name must not pass to another tty.
func TestMissingTTYKeepsItsName(t *testing.T) {
	withMultiport(t, allOfModel, func(m *machine, serial string) {
		ttys := quad(serial, "1-2", 0)
		for _, n := range []int{0, 1, 3} {
			ttys[n].Skip = string(port.SkipNoNode)
		}
		m.serves("0.2.0", asReleased(ttys), "a=2")
		m.restart()
		m.serves("after the update", ttys, "a=2")
		ttys[2].Skip, ttys[3].Skip = string(port.SkipNoNode), ""
		m.serves("another tty instead", ttys, "a-2=3")
		m.restart()
		m.serves("after a restart", ttys, "a-2=3")
	})
}
