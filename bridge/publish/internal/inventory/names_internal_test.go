package inventory

import (
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/device"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/bridge/publish/internal/wording"
	"github.com/serialspan/serialspan/registry"
)

// machine simulates a host's inventory. Each start restores the saved names.
type machine struct {
	t      *testing.T
	policy profile.Policy
	kept   []Named
	found  *Inventory
	again  time.Duration
}

// emptyHost has no ttys besides those that a test lists.
var emptyHost = wording.Host{
	Exists:      func(string) bool { return false },
	WhyUnusable: func(profile.Candidate) (why, next string) { return "", "" },
}

func (m *machine) start() {
	m.found = New(Config{
		NodeName: "garage", Host: emptyHost,
		Hold: 15 * time.Second, Names: m.kept, Logger: slog.New(slog.DiscardHandler),
	})
}

// rescan applies the inventory's current policy to the ports.
func rescan(v *Inventory, there []profile.Candidate) (map[string]device.Spec, time.Duration) {
	return v.Wanted(v.policy.Policy, Listing{Ports: there, Paths: ruleset.NewPaths(v.config.Host.Exists)})
}

// has checks the names of all sticks: "name port" for those that are plugged in, "name
// away" for the others.
func (m *machine) has(what string, there []profile.Candidate, want ...string) {
	m.t.Helper()
	m.found.policy.Policy = m.policy
	wanted, again := rescan(m.found, there)
	m.again = again
	var have []string
	for name, w := range wanted {
		place := "away"
		if w.Present {
			place = w.Candidate.Hardware.Port
		}
		have = append(have, fmt.Sprint(name, " ", place))
	}
	slices.Sort(have)
	if !slices.Equal(have, want) {
		m.t.Errorf("%s: devices = %q, want %q", what, have, want)
	}
	m.kept = m.found.sticks.names()
}

func list(c ...profile.Candidate) []profile.Candidate { return c }

func adapter(serial, port string) profile.Candidate {
	return profile.Candidate{Path: "/dev/ttyUSB-" + port, Hardware: registry.Hardware{VID: "0403", PID: "6001", Serial: serial, Port: port}}
}

// elsewhere returns the registry entry of a device on another host, either plugged in or away.
func elsewhere(name string, stick registry.Hardware, plugged bool) registry.Status {
	state := registry.StateAway
	if plugged {
		state = registry.StateAvailable
	}
	return registry.Status{Device: registry.Device{Name: name, Hardware: stick, State: state}}
}

// Each stick keeps its name across restarts, even if it appears late, whether it is identified by serial number or
// by USB port.
func TestNamesStay(t *testing.T) {
	for what, sticks := range map[string][]profile.Candidate{
		"serial numbers":              {adapter("A53X7K", "1-1"), adapter("B77Q2M", "1-2")},
		"no serial numbers":           {adapter("", "1-1"), adapter("", "1-2")},
		"the factory's serial number": {adapter("0001", "1-1"), adapter("0001", "1-2")},
		"twins":                       {adapter("A53X7K", "1-1"), adapter("A53X7K", "1-2")},
	} {
		for _, name := range []string{"", "meter"} {
			t.Run(what+", name "+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					one, two := sticks[0], sticks[1]
					base := name
					if base == "" {
						base = "garage-serial"
					}

					m := &machine{t: t, policy: profile.Policy{Rules: []profile.Rule{{Match: profile.Match{VID: "0403"}, Name: name}}}}
					m.start()
					m.has("both", list(one, two), base+" 1-1", base+"-2 1-2")

					for range 3 {
						m.start()
						m.has("the first comes late", list(two), base+" away", base+"-2 1-2")
						time.Sleep(time.Minute)
						m.has("very late", list(two), base+" away", base+"-2 1-2")
						m.has("both again", list(one, two), base+" 1-1", base+"-2 1-2")
					}
				})
			})
		}
	}
}

// TestReplaced checks which stick gets the name when one stick is replaced by another.
func TestReplaced(t *testing.T) {
	old, fresh := adapter("A53X7K", "1-1"), adapter("B77Q2M", "1-1")
	start := func(t *testing.T, name string) *machine {
		m := &machine{t: t, policy: profile.Policy{Rules: []profile.Rule{{Match: profile.Match{VID: "0403"}, Name: name}}}}
		m.start()
		return m
	}

	t.Run("a literal rule gives it to the new one", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			m := start(t, "door")
			m.has("the old one", list(old), "door 1-1")
			m.has("unplugged", nil, "door away")
			m.has("the new one", list(fresh), "door 1-1")
			m.has("the old one is back", list(fresh, adapter("A53X7K", "1-3")), "door 1-1", "door-2 1-3")
		})
	})

	t.Run("a default name waits for its stick", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			m := start(t, "")
			m.has("the old one", list(old), "garage-serial 1-1")
			m.has("the new one", list(fresh), "garage-serial away", "garage-serial-2 1-1")
		})
	})

	t.Run("while the machine was off: only when the old one has had its time", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			m := start(t, "door")
			m.has("the old one", list(old), "door 1-1")
			kept := m.kept
			m.start()
			m.has("the new one", list(fresh), "door away")
			if m.again != 10*time.Second {
				t.Errorf("rescan delay = %v, want 10s", m.again)
			}
			time.Sleep(m.again)
			m.has("it has waited", list(fresh), "door 1-1")

			m.kept = kept
			m.start()
			m.has("the new one", list(fresh), "door away")
			m.has("and the old one, late", list(fresh, adapter("A53X7K", "1-3")), "door 1-3", "door-2 1-1")
		})
	})

	t.Run("a rule that chooses another stick now gives it away", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			m := start(t, "door")
			m.has("one", list(old), "door 1-1")
			m.policy.Rules[0].Match = profile.Match{Serial: "B77Q2M"}
			m.has("both are here", list(old, adapter("B77Q2M", "1-2")), "door 1-2")
		})
	})
}

// A stick without a serial number is identified by its USB port. It keeps its name in a different port only if it
// is moved there quickly.
func TestOtherPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{t: t, policy: profile.Policy{Publish: profile.PublishAll}}
		m.start()
		m.has("one", list(adapter("", "1-1")), "garage-serial 1-1")
		m.has("pulled out", nil, "garage-serial away")
		time.Sleep(10 * time.Second)
		m.has("and soon at another port", list(adapter("", "1-2")), "garage-serial 1-2")
		m.has("pulled out again", nil, "garage-serial away")
		time.Sleep(time.Minute)
		m.has("one of its make, later", list(adapter("", "1-3")), "garage-serial away", "garage-serial-2 1-3")
		m.start()
		m.has("one of its make, after a restart", list(adapter("", "1-4")), "garage-serial away", "garage-serial-2 away", "garage-serial-3 1-4")
	})
}

// A stick with a unique serial number keeps the name that it had on another host, unless a rule names it or it has
// already been opened here.
func TestNameFromOtherHost(t *testing.T) {
	stick := adapter("A53X7K", "1-1")
	there := func(name string, here bool) []registry.Status {
		h := stick.Hardware
		h.Port = "3-2"
		return []registry.Status{elsewhere(name, h, here), elsewhere("other", registry.Hardware{VID: "0403", PID: "6001", Serial: "X"}, false)}
	}

	for _, row := range []struct {
		what, rule string
		foreign    []registry.Status
		opened     bool
		want       string
	}{
		{"unplugged there", "", there("attic-meter", false), false, "attic-meter 1-1"},
		{"plugged in there: a twin", "", there("attic-meter", true), false, "garage-serial 1-1"},
		{"a rule names it here", "meter", there("attic-meter", false), false, "meter 1-1"},
		{"opened here", "", there("attic-meter", false), true, "garage-serial 1-1"},
		{"two names", "", slices.Concat(there("attic-meter", false), there("cellar-meter", false)), false, "garage-serial 1-1"},
	} {
		t.Run(row.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &machine{t: t, policy: profile.Policy{Rules: []profile.Rule{{Match: profile.Match{VID: "0403"}, Name: row.rule}}}}
				m.start()
				if !row.opened { // first try with the other host's entry known before the stick is plugged in
					m.found.UpdateOthers(row.foreign)
					m.has("at once", list(stick), row.want)
					m.kept = nil
					m.start()
				}

				before := "garage-serial 1-1"
				if row.rule != "" {
					before = row.rule + " 1-1"
				}
				m.has("before others are heard", list(stick), before)
				if row.opened {
					m.found.MarkOpened("garage-serial")
				}

				_, renames := m.found.UpdateOthers(row.foreign)
				m.has("after", list(stick), row.want)
				if renames != (row.want != before) {
					t.Errorf("UpdateOthers reports a rename: %v, want %v", renames, row.want != before)
				}

				m.found.UpdateOthers(nil)
				m.start()
				m.has("after a restart", list(stick), row.want)
			})
		})
	}
}

// Saved names come back unchanged from a new inventory that was started with them.
func TestSavedNamesRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := []Named{
			{Name: "a", Base: "a", Opened: true, ByPort: true, RulePath: "/dev/a", Candidate: adapter("A53X7K", "1-1")},
			{Name: "b", Base: "a", ByPort: true, Candidate: adapter("A53X7K", "1-2")},
		}
		m := &machine{t: t, kept: want}
		m.start()
		if have := m.found.sticks.names(); !reflect.DeepEqual(have, want) {
			t.Errorf("kept %+v, want %+v", have, want)
		}
	})
}
