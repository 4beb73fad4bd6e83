package inventory

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

func zooz(port string) profile.Candidate {
	return profile.Candidate{
		Path: "/dev/ttyACM-" + port, Product: "800 Z-Wave Stick",
		Hardware: registry.Hardware{VID: "1a86", PID: "55d4", Serial: "533D004242", Interface: "00", Port: port},
	}
}

// atAttic returns the registry entry of a device on another host that is online.
func atAttic(name string, stick profile.Candidate, plugged bool) []registry.Status {
	s := elsewhere(name, stick.Hardware, plugged)
	s.Owner, s.OwnerAlive = identity.NodeID{1}, true
	return []registry.Status{s}
}

// A stick whose serial number is known not to be unique never takes the name of another stick with that number.
func TestListedSerial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{t: t, policy: profile.Policy{Publish: profile.PublishAll}}
		m.start()
		m.found.UpdateOthers(atAttic("attic-serial", zooz("1-1"), false))
		m.has("one is unplugged at another node", list(zooz("1-1")), "garage-serial 1-1")
		m.start()
		m.has("one at another port", list(zooz("1-2")), "garage-serial away", "garage-serial-2 1-2")
		if moved, _ := m.found.UpdateOthers(atAttic("garage-serial", zooz("1-1"), true)); len(moved) > 0 {
			t.Error("the unplugged stick counts as moved to another host, although its serial number is not unique")
		}
		other := zooz("1-1")
		other.Hardware.Serial = "0001"
		m.has("another device with the same chip", list(other), "garage-serial away", "garage-serial-2 away", "garage-serial-3 1-1")
	})
}

// Version 0.1.0 had no profile for the Zooz stick, and treated its serial number as unique. The names that it
// saved must survive an upgrade.
func TestNamesSurviveAnUpdate(t *testing.T) {
	profiles := []profile.Profile{{Name: "zooz", Kind: "zwave", Matches: []profile.Match{{VID: "1a86"}}}}
	bySerial := profile.MatchOf(zooz("1-1"), false)
	start := func(t *testing.T, name string, policy profile.Policy) *machine {
		policy.Profiles = profiles
		m := &machine{t: t, policy: policy, kept: []Named{{Name: name, Base: name, Candidate: zooz("1-1")}}}
		m.start()
		return m
	}

	for what, policy := range map[string]profile.Policy{
		"publish: all": {Publish: profile.PublishAll},
		"a rule":       {Rules: []profile.Rule{{Match: profile.Match{VID: "1a86"}}}},
		"a choice":     {Choices: []profile.Choice{{Match: bySerial}}},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := start(t, "garage-serial", policy)
				m.has("it comes late", nil, "garage-serial away")
				m.has("after the update", list(zooz("1-1")), "garage-serial 1-1")
				m.start()
				m.has("after a restart, with a second one", list(zooz("1-0"), zooz("1-1")), "garage-serial 1-1", "garage-zwave 1-0")
				m.policy.Choices = []profile.Choice{{Match: profile.MatchOf(zooz("1-1"), true), Kind: "zwave"}}
				m.has("a person says the kind", list(zooz("1-0"), zooz("1-1")), "garage-zwave 1-0", "garage-zwave-2 1-1")
			})
		})
	}

	t.Run("a chosen name does not go to a twin", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			m := start(t, "door", profile.Policy{Choices: []profile.Choice{{Match: bySerial, Name: "door"}}})
			m.has("after the update", list(zooz("1-1")), "door 1-1")
			m.policy.Choices = m.found.policy.Choices
			m.has("unplugged", nil, "door away")
			time.Sleep(time.Minute)
			m.has("another one", list(zooz("1-2")), "door away", "garage-zwave 1-2")
		})
	})

	t.Run("a stick that has moved stays withdrawn", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			m := start(t, "garage-serial", profile.Policy{Publish: profile.PublishAll})
			m.has("not here", nil, "garage-serial away")
			m.start()
			if moved, _ := m.found.UpdateOthers(atAttic("garage-serial", zooz("3-2"), true)); len(moved) != 1 {
				t.Errorf("moved sticks = %v, want one", moved)
			}
		})
	})
}

// A host remembers across restarts that two sticks share a serial number, even if neither was published.
func TestLocalTwinsAreRemembered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := adapter("A53X7K", "1-1"), adapter("A53X7K", "1-2")
		m := &machine{t: t}
		m.start()
		m.has("neither is published", list(one, two))
		m.start()
		m.policy.Rules = []profile.Rule{{Match: profile.Match{Port: "1-1"}}}
		m.found.UpdateOthers(atAttic("attic-meter", one, false))
		m.has("one is left", list(one), "garage-serial 1-1")
		if !m.found.NamesOfTwins()["garage-serial"] {
			t.Error("NamesOfTwins lacks garage-serial")
		}
	})
}

// A stick with the same serial number on another host counts as a twin while that host is online, even if either
// stick is unplugged.
func TestTwinAtAnotherNode(t *testing.T) {
	stick := adapter("A53X7K", "1-1")
	start := func(t *testing.T, name string) *machine {
		m := &machine{t: t, policy: profile.Policy{Publish: profile.PublishAll}}
		m.start()
		m.has("alone", list(stick), "garage-serial 1-1")
		if _, due := m.found.UpdateOthers(atAttic(name, stick, true)); !due {
			t.Error("UpdateOthers requested no rescan for a new twin")
		}
		m.has("both are plugged in", list(stick), "garage-serial 1-1")
		return m
	}

	wait := func(m *machine) {
		time.Sleep(m.again)
		m.has("for some seconds", list(stick), "garage-serial 1-1")
		if !m.found.NamesOfTwins()["garage-serial"] || m.again != 0 {
			m.t.Errorf("twins = %v with a rescan in %v, want garage-serial and no rescan", m.found.NamesOfTwins(), m.again)
		}
	}

	for what, play := range map[string]func(t *testing.T){
		"the other is unplugged": func(t *testing.T) {
			m := start(t, "attic-serial")
			wait(m)
			m.found.UpdateOthers(atAttic("attic-serial", stick, false))
			m.has("unplugged there", list(stick), "garage-serial 1-1")
			m.start()
			m.found.UpdateOthers(atAttic("attic-serial", stick, false))
			m.has("after a restart", list(stick), "garage-serial 1-1")
		},
		"this one is unplugged": func(t *testing.T) {
			m := start(t, "garage-serial")
			wait(m)
			m.has("unplugged here", nil, "garage-serial away")
			if moved, _ := m.found.UpdateOthers(atAttic("garage-serial", stick, true)); len(moved) > 0 {
				t.Error("the unplugged stick counts as moved, although the other host has its twin")
			}
		},
		"the other node had lost its power": func(t *testing.T) {
			m := start(t, "attic-serial")
			wait(m)
			dead := atAttic("attic-serial", stick, false)
			dead[0].OwnerAlive = false
			m.found.UpdateOthers(dead)
			m.has("it is one stick", list(stick), "attic-serial 1-1")
			if len(m.found.NamesOfTwins()) > 0 || slices.ContainsFunc(m.kept, func(n Named) bool { return n.ByPort }) {
				t.Errorf("twins = %v and saved names = %+v, want no twins and nothing identified by port", m.found.NamesOfTwins(), m.kept)
			}
		},
		"the other node has just started, or is dead": func(t *testing.T) {
			m := start(t, "attic-serial")
			unheard := atAttic("attic-serial", stick, false)
			unheard[0].OwnerAlive, unheard[0].Version.Epoch = false, 2
			m.found.UpdateOthers(unheard)
			m.has("gossip may be late", list(stick), "garage-serial 1-1")
			time.Sleep(m.again)
			m.has("it is dead", list(stick), "attic-serial 1-1")
		},
		"the other node's news were late": func(t *testing.T) {
			m := start(t, "attic-serial")
			time.Sleep(time.Second)
			m.found.UpdateOthers(atAttic("attic-serial", stick, false))
			m.has("it is one stick", list(stick), "attic-serial 1-1")
		},
	} {
		t.Run(what, func(t *testing.T) { synctest.Test(t, play) })
	}
}
