package inventory

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/access"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/seeds"
)

const caught = problem.RuleCaughtStick

// withGuest returns a host whose default_allow lists members 1 and 2. Member 3 is the guest.
func withGuest(t *testing.T, rules ...profile.Rule) *accessFixture {
	g := newAccessFixture(t, rules...)
	g.policy.DefaultAllow = []identity.NodeID{{1}, {2}}
	return g
}

func cableAt(tty int) profile.Candidate { return stickAt("", tty, "1-4") }

func openTTY(tty int, name string) profile.Rule {
	return with(allowing(byTTY(tty), name), profile.AccessAll)
}

func TestTTYRuleOnlyNarrowsACaughtStick(t *testing.T) {
	g := withGuest(t, allowing(byTTY(0), "switch", 1, 3))
	g.plug(cableAt(0), lockAt(1)).want("at first", "13 12")
	g.plug(cableAt(1), lockAt(0)).want("swapped", "1 1", caught, lost)
	cable, lock := profile.MatchOf(cableAt(1), true), profile.MatchOf(lockAt(0), false)
	if next := g.Snapshot().AccessProblems()[0].Next; !strings.Contains(next, cable.YAML()+" for its first stick, or with "+lock.YAML()) {
		t.Errorf("advice = %s, want matches for both the cable and the lock", next)
	}
	g.plug(cableAt(0), lockAt(1)).want("swapped back", "13 1", lost)
	g.plug(cableAt(1), lockAt(0)).edit(allowing(cable, "switch", 1, 3)).want("the first advice", "13 1", lost)
	g.edit(allowing(lock, "switch", 1, 3)).want("the second advice", "1 13", lost)
}

func TestEditsOfATTYRule(t *testing.T) {
	g := withGuest(t, openTTY(0, "switch"))
	g.plug(cableAt(0), lockAt(1)).want("at first", "123 12")
	g.plug(cableAt(1), lockAt(0)).want("swapped", "12 12", caught)
	g.edit().want("removed", "12 12")
	g.edit(openTTY(0, "switch")).want("back", "12 12", caught)
	g.edit(openTTY(5, "other"), openTTY(0, "router")).want("renamed and moved down", "12 12", caught)
	g.edit(openTTY(0, "router"), openTTY(0, "copy")).want("a second rule for the tty", "12 12", caught)
	g.edit(openTTY(0, "router"), allowing(profile.Match{Serial: "L0CK77"}, "", 2)).want("a later rule for the lock", "12 2", caught)
	g.edit(profile.Rule{Match: byTTY(0), Name: "router", AllMayRead: true}).want("only allow_read", "12 12", caught)
	g.edit(openTTY(1, "router"), openTTY(0, "door")).want("a corrected path, and a new rule", "123 123")
}

func TestTTYRuleAndNewSticks(t *testing.T) {
	g := withGuest(t, openTTY(0, "switch"))
	g.plug(lockAt(1), stickAt("", 2, "1-5"), cableAt(3)).want("no stick yet", "12 12 12")
	g.plug(cableAt(0)).want("a known stick is the first", "123")
	g.plug(meterAt(0)).want("a replacement", "123")
	g.plug(meterAt(1)).want("it is used elsewhere", "12")
	g.plug(meterAt(0)).want("and so is known", "12", caught)
	g.plug(stickAt("", 0, "1-6"), stickAt("", 2, "1-5")).want("the cable in a different port", "123 12")
	g.plug(stickAt("", 0, "1-7")).want("it may be the cable's twin", "12", caught)
}

func TestTTYRuleWithoutItsState(t *testing.T) {
	as040 := func(c *Config) { c.TTYRules = access.TTYRules{} }
	start := func(rule profile.Rule) *accessFixture {
		g := withGuest(t, rule)
		g.plug(cableAt(0), lockAt(1)).want("at first", "123 12")
		return g
	}
	listed := allowing(byTTY(0), "switch", 1, 2, 3)

	g := start(openTTY(0, "switch"))
	g.restart(as040)
	g.plug(cableAt(1), lockAt(0)).want("swapped at the upgrade", "12 12", caught)
	g.plug(cableAt(0), lockAt(1)).want("swapped back", "123 12")

	g = start(listed)
	g.plug(cableAt(2), lockAt(1)).access()
	g.restart(as040)
	g.plug(cableAt(1), lockAt(0)).want("the tty was free before the upgrade", "12 12", caught, lost)

	g = start(listed)
	g.plug(cableAt(1), lockAt(0)).access()
	g.restart(as040)
	g.want("swapped before the upgrade", "12 12", caught, lost)

	g = start(listed)
	g.plug(meterAt(0), lockAt(1)).access()
	g.restart(as040)
	g.want("replaced before the upgrade", "123 12")

	g = start(openTTY(0, "switch"))
	g.plug(cableAt(1), lockAt(0)).access()
	g.restart(as040, func(c *Config) { c.TTYRulesLost = true })
	g.want("damaged", "12 12", caught)
}

func TestTTYRuleForgetsOnlyOldBoards(t *testing.T) {
	g := withGuest(t, openTTY(0, "switch"))
	g.plug(cableAt(0), lockAt(1)).access()
	g.restart(func(c *Config) {
		board := c.TTYRules.Sticks[0]
		for n := range 3 * maxSticks {
			board.ID, board.OnlyAt, board.MovedAt = profile.Match{Serial: fmt.Sprint("BOARD", n)}, "", ""
			c.TTYRules.Sticks = append(c.TTYRules.Sticks, board)
		}
	})
	g.plug(cableAt(0)).access()
	g.plug(cableAt(1), lockAt(0)).want("swapped", "12 12", caught)
	if n := len(g.Saved().TTYRules.Sticks); n != 2*maxSticks {
		t.Errorf("%d sticks are stored, want %d", n, 2*maxSticks)
	}
}

// A rule for a tty lets a guest use one cable. After any random renumbering, unplugging and restarting, the guest
// can open only that cable, and only on that tty.
func TestGuestGetsOnlyItsCable(t *testing.T) {
	for seed := range seeds.Few(t, 40) {
		random := rand.New(rand.NewPCG(seed, 0))
		g := withGuest(t, []profile.Rule{openTTY(0, ""), openTTY(0, "switch"), allowing(byTTY(0), "switch", 1, 3)}[random.IntN(3)])
		g.policy.Publish = []profile.Publish{profile.PublishAll, profile.PublishListed}[random.IntN(2)]
		sticks := list(cableAt(0), lockAt(1), meterAt(2), stickAt("", 3, "1-5"))
		g.plug(sticks...).access()

		for step := range 25 {
			if random.IntN(2) == 0 {
				g.restart()
			}
			g.here = nil
			for tty, i := range random.Perm(len(sticks))[:1+random.IntN(len(sticks))] {
				g.here = append(g.here, stickAt(sticks[i].Hardware.Serial, tty, sticks[i].Hardware.Port))
			}

			for i, access := range g.access() {
				if strings.Contains(access, "3") != (g.here[i] == cableAt(0)) {
					t.Fatalf("seed %d, step %d: members %q may open %+v, want member 3 only for the cable on tty 0", seed, step, access, g.here[i])
				}
			}
		}
	}
}

// A cable without a serial number moves to a different USB port, and briefly gets a different tty. The guest keeps
// access, unless there is a sign that it may be a second cable.
func TestMovedCableSurvivesAGlitch(t *testing.T) {
	moved := func(tty int) profile.Candidate { return stickAt("", tty, "1-6") }
	type listings [][]profile.Candidate
	for name, row := range map[string]struct {
		seen   listings
		access string
	}{
		"glitch after the move":       {listings{{moved(0)}, {moved(1)}}, "13"},
		"first seen without the rule": {listings{{moved(1)}}, "1"},
		"moved twice":                 {listings{{stickAt("", 0, "1-5")}, {moved(0)}, {moved(1)}}, "13"},
		"met the first cable earlier": {listings{{moved(0), cableAt(1)}, {moved(1)}}, "1"},
		"meets the first cable later": {listings{{moved(0)}, {moved(1)}, {moved(0), cableAt(1)}}, "1"},
		"next to a different model":   {listings{{moved(0), lockAt(1)}, {moved(2), lockAt(1)}}, "13"},
		"next to the first cable":     {listings{{moved(0)}, {moved(1), cableAt(2)}, {moved(1)}}, "1"},
		"the first cable comes back":  {listings{{moved(0)}, {moved(1)}, {cableAt(0)}}, "1"},
		"next to a new twin":          {listings{{moved(0)}, {moved(1), stickAt("", 2, "1-7")}}, "1"},
		"the host has seen a twin":    {listings{{cableAt(0), stickAt("", 1, "1-5")}, {moved(0)}, {moved(1)}}, "1"},
		"another stick takes the tty": {listings{{moved(0)}, {lockAt(0), moved(1)}}, "1"},
	} {
		g := withGuest(t, allowing(byTTY(0), "switch", 1, 3))
		g.plug(cableAt(0)).access()
		for _, here := range row.seen {
			g.plug(here...).access()
			g.restart()
		}

		if have := g.plug(moved(0)).access()[0]; have != row.access {
			t.Errorf("%s: %q may open the cable, want %q", name, have, row.access)
		}
	}
}

// An identical adapter that has its own settings is not mistaken for the guest's cable, even after those settings
// are removed.
func TestTwinWithOwnSettingsIsNoMovedCable(t *testing.T) {
	twin := func(tty int) profile.Candidate { return stickAt("", tty, "1-6") }
	rule, match := allowing(byTTY(0), "switch", 1, 3), profile.MatchOf(twin(0), true)
	for name, give := range map[string]func(*accessFixture){
		"name":        func(g *accessFixture) { g.policy.Choices = []profile.Choice{{Match: match, Name: "furnace"}} },
		"tty rule":    func(g *accessFixture) { g.edit(rule, profile.Rule{Match: byTTY(1), Name: "furnace"}) },
		"unpublished": func(g *accessFixture) { g.policy.Choices = []profile.Choice{{Match: match, Unpublished: true}} },
		"rule":        func(g *accessFixture) { g.edit(rule, profile.Rule{Match: match, Name: "furnace"}) },
	} {
		for _, ttys := range [][]int{{1}, {0, 1}, {0, 1, 0}} {
			g := withGuest(t, rule)
			g.plug(cableAt(0)).access()
			for _, tty := range ttys {
				g.plug(twin(tty)).access()
			}

			give(g)
			have := g.access()
			g.restart()
			have = append(have, g.plug(twin(0)).access()...)
			g.policy.Choices = nil
			have = append(have, g.edit(rule).access()...)
			if strings.Contains(strings.Join(have, " "), "3") {
				t.Errorf("%s after ttys %v: members %q may open the twin, want member 3 excluded", name, ttys, have)
			}
		}
	}
}
