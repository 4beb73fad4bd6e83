package inventory

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/seeds"
)

// accessFixture simulates a host that publishes all its sticks and can restart from its saved state. The cluster's
// members are numbered 1, 2 and 3.
type accessFixture struct {
	t *testing.T
	*Inventory
	here []profile.Candidate
}

func newAccessFixture(t *testing.T, rules ...profile.Rule) *accessFixture {
	return &accessFixture{t: t, Inventory: New(Config{
		NodeName: "garage", Host: emptyHost, Logger: slog.New(slog.DiscardHandler),
		Policy: profile.Policy{Rules: rules, Publish: profile.PublishAll, Profiles: []profile.Profile{
			{Name: "dongle", Title: "A dongle", Kind: "zigbee", Matches: []profile.Match{{VID: "1cf1"}}}, {Name: "zwave", Kind: "zwave"},
		}},
	})}
}

func throughJSON[T any](t *testing.T, value T) (read T) {
	text, err := json.Marshal(value)
	if err == nil {
		err = json.Unmarshal(text, &read)
	}
	if err != nil {
		t.Fatal(err)
	}
	return read
}

// restart creates a new inventory from the saved state, which change may modify first.
func (g *accessFixture) restart(change ...func(*Config)) {
	config := g.config
	config.Policy, config.Names, config.Restrictions = g.policy.Policy, throughJSON(g.t, g.sticks.names()), throughJSON(g.t, g.Saved().Restrictions)
	if config.Policy.Choices = g.savedChoices(); !reflect.DeepEqual(config.Restrictions, g.Saved().Restrictions) {
		g.t.Errorf("restrictions after a JSON round trip = %+v, want them unchanged, or every start would rewrite them", config.Restrictions)
	}
	config.TTYRules, config.TTYRulesLost = throughJSON(g.t, g.Saved().TTYRules), false
	for _, f := range change {
		f(&config)
	}
	g.Inventory = New(config)
	g.sticks.began = g.sticks.began.Add(-time.Hour) // skip the start-up delay before sticks are named
}

// access returns who may use each stick that is plugged in: "12" if members 1 and 2 may open it, "1r3"
// if member 3 may only read, and "-" if it is not published.
func (g *accessFixture) access() []string {
	wanted, _ := rescan(g.Inventory, g.here)
	all := slices.Repeat([]string{"-"}, len(g.here))
	for _, w := range wanted {
		if at := slices.IndexFunc(g.here, func(c profile.Candidate) bool { return c.Path == w.Candidate.Path }); w.Present {
			all[at] = ""
			for n := range byte(3) {
				if node := (identity.NodeID{n + 1}); w.Rule.Allows(node) {
					all[at] += fmt.Sprint(n + 1)
				} else if w.Rule.AllowsRead(node) {
					all[at] += fmt.Sprint("r", n+1)
				}
			}
		}
	}
	return all
}

func (g *accessFixture) plug(here ...profile.Candidate) *accessFixture { g.here = here; return g }
func (g *accessFixture) edit(rules ...profile.Rule) *accessFixture     { g.policy.Rules = rules; return g }

// want checks access and the codes of the problems, before and after a restart.
func (g *accessFixture) want(what, access string, codes ...problem.Code) {
	g.t.Helper()
	for _, when := range []string{"", ", after a restart"} {
		have := strings.Join(g.access(), " ")
		var found []problem.Code
		for _, p := range g.Snapshot().AccessProblems() {
			found = append(found, p.Code)
		}
		if have != access || !slices.Equal(found, codes) {
			g.t.Errorf("%s%s: access %q, want %q; problems %v, want %v", what, when, have, access, g.Snapshot().AccessProblems(), codes)
		}
		if when == "" {
			g.restart()
		}
	}
}

func stickAt(serial string, tty int, port string) profile.Candidate {
	return profile.Candidate{Path: fmt.Sprint("/dev/tty-test", tty), Hardware: registry.Hardware{VID: "0403", PID: "6001", Serial: serial, Interface: "00", Port: port}}
}

func lockAt(tty int) profile.Candidate  { return stickAt("L0CK77", tty, "1-1") }
func meterAt(tty int) profile.Candidate { return stickAt("METER7", tty, "1-2") }
func byTTY(tty int) profile.Match       { return profile.Match{Path: lockAt(tty).Path} }

func allowing(match profile.Match, name string, members ...byte) profile.Rule {
	r := profile.Rule{Match: match, Name: name}
	for _, n := range members {
		r.Allow = append(r.Allow, identity.NodeID{n})
	}
	return r
}

func with(r profile.Rule, access profile.Access) profile.Rule { r.Access = access; return r }

const (
	lost    = problem.RuleLostStick
	emptied = problem.RuleAllowEmptied
)

func TestRestrictionFollowsTheStick(t *testing.T) {
	rule, other := allowing(byTTY(0), "lock", 1), allowing(profile.Match{VID: "ffff"}, "other", 3)
	g := newAccessFixture(t, rule, other)
	g.plug(lockAt(0), meterAt(1)).want("at first", "1 123")
	g.plug(lockAt(2), meterAt(1)).want("another tty", "1 123", lost)
	want := `- {match: {vid: "0403", pid: "6001", interface: "00", serial: "L0CK77"}, name: "lock", allow: [` + identity.NodeID{1}.String() + `]}`
	if text := g.Snapshot().AccessProblems()[0].String(); !strings.HasSuffix(text, want) {
		t.Errorf("problem = %s\nwant the suffix %s", text, want)
	}

	g.plug(stickAt("L0CK77", 3, "2-1")).want("another USB port", "1", lost)
	g.edit(other, rule).want("another order", "1", lost)
	g.edit(other, allowing(byTTY(0), "lock", 2)).want("another list", "2", lost)
	g.edit(other, allowing(byTTY(0), "door", 2)).want("another name", "2", lost)
	g.edit(other, allowing(profile.Match{Serial: "TYP0"}, "door", 1)).want("a wrong match", "1", lost)
	g.edit(other, allowing(byTTY(7), "gate", 1)).want("another match and name", "1", lost)

	if _, err := g.Decide(g.here[0].Path, profile.Choice{Name: "mine"}); err != nil {
		t.Fatal(err)
	}
	g.want("published by command", "1", lost)

	g.edit(other).want("the rule is removed", "123")
	g.edit(other, allowing(byTTY(7), "gate", 1)).want("and is back", "1", lost)
	g.edit(other, allowing(byTTY(7), "gate")).want("the key is deleted", "123")
	g.edit(other, allowing(byTTY(7), "gate", 1)).want("and is written again", "123")
}

// The meter and the lock swap ttys for one boot. The rule suggested for the meter must not use the lock's name.
func TestAdviceGivesNoOtherSticksName(t *testing.T) {
	g := newAccessFixture(t, allowing(byTTY(0), "lock", 1))
	g.plug(lockAt(0), meterAt(1)).access()
	g.plug(lockAt(1), meterAt(0)).access()
	g.plug(lockAt(0), meterAt(1)).want("swapped back", "1 1", lost)
	if next := g.Snapshot().AccessProblems()[0].Next; !strings.Contains(next, `"METER7"}, allow: `) {
		t.Errorf("advice = %s, want a rule for METER7 without a name", next)
	}
}

func TestOnlyAPersonEndsARestriction(t *testing.T) {
	one, two := allowing(byTTY(0), "lock", 1, 2), allowing(byTTY(1), "meter", 2, 3)
	two.AllowRead = []identity.NodeID{{1}}
	g := newAccessFixture(t, one, two)
	g.plug(lockAt(0), meterAt(1)).want("at first", "12 r123")
	g.plug(lockAt(1), meterAt(0)).want("swapped", "r12 r12", lost, lost)
	g.plug(lockAt(2)).want("without a rule", "r12", lost)
	lock := profile.Match{Serial: "L0CK77"}
	g.edit(with(allowing(profile.Match{VID: "0403"}, ""), profile.AccessAll), one, two).want("a rule for all such sticks", "r12", lost)
	g.edit(allowing(lock, "mine"), one, two).want("its own rule without allow", "r12", lost)
	g.edit(with(allowing(lock, "mine"), profile.AccessEmpty), one, two).want("with an empty list", "r12", problem.NoteEmptyAllow, lost)
	g.edit(allowing(lock, "mine", 3), one, two).want("with a list", "3")
	g.edit(with(allowing(lock, "mine"), profile.AccessAll), one, two).want("with all", "123")
}

func TestEarlierRuleOpensNothing(t *testing.T) {
	lock := allowing(profile.Match{Serial: "L0CK77"}, "lock", 1, 2)
	g := newAccessFixture(t, allowing(byTTY(1), "meter"), lock)
	g.plug(lockAt(0)).want("at first", "12")
	g.plug(lockAt(1)).want("at the meter's tty", "12", lost)
	g.edit(allowing(byTTY(1), "meter", 1), lock).want("a stricter rule", "1")
}

func TestEmptyAllow(t *testing.T) {
	empty, other := with(allowing(byTTY(0), ""), profile.AccessEmpty), with(allowing(byTTY(1), ""), profile.AccessEmpty)
	const note = problem.NoteEmptyAllow
	g := newAccessFixture(t, empty, other).plug(lockAt(0), meterAt(1))
	g.want("always empty", "123 123", note, note)
	g.edit(allowing(byTTY(0), "", 1), other).want("a node", "1 123", note)
	g.edit(empty, other).want("it is taken out", " 123", emptied, note)
	g.edit(other).want("the rule is removed", "123 123", note)
	g.edit(other, empty).want("and is back", " 123", note, emptied)
	g.edit(with(allowing(profile.Match{Serial: "L0CK77"}, "lock"), profile.AccessEmpty)).want("all of it is edited", " 123", emptied)
	g.edit(with(empty, profile.AccessOnly)).want("none", " 123")
	g.edit(with(empty, profile.AccessAll)).want("all", "123 123")
	g.edit(empty).want("all is taken out", " 123", emptied)
	g.edit(allowing(byTTY(0), "")).want("the key is deleted", "123 123")
	empty.AllowRead = []identity.NodeID{{2}}
	g.edit(empty).want("beside allow_read", "r2 123", emptied)

	g = newAccessFixture(t, allowing(byTTY(0), "", 1))
	g.want("no stick yet", "")
	g.edit(with(allowing(byTTY(0), ""), profile.AccessEmpty)).plug(lockAt(0)).want("emptied before the stick came", "", emptied)
}

func TestRestrictedTwins(t *testing.T) {
	for _, serial := range []string{"", "0001", "533D004242", "TW1N55"} {
		t.Run("serial "+serial, func(t *testing.T) {
			lock, twin := stickAt(serial, 0, "1-1"), stickAt(serial, 1, "1-2")
			rule := allowing(profile.Match{Port: "1-1"}, "lock", 1)
			g := newAccessFixture(t, rule)
			g.plug(lock, twin).want("both", "1 123")
			g.plug(twin).want("the twin alone", "123")
			moved := stickAt(serial, 0, "1-3")
			g.plug(moved, twin).want("the lock in another port", "1 123", lost)
			g.plug(moved, twin, stickAt(serial, 2, "1-1")).want("a third in its port", "1 123 1", lost)
			g.edit(with(allowing(profile.MatchOf(moved, true), "free"), profile.AccessAll), rule).want("a rule for that port", "123 123 1")
		})
	}
}

func TestRestrictedTTYOfMultiport(t *testing.T) {
	ttys := func(first int) (all []profile.Candidate) {
		for n := range 3 {
			all = append(all, lockAt(first+n))
			all[n].PortNumber = uint8(n)
		}
		return all
	}
	for tty, want := range []string{"1 123 123", "123 1 123", "123 123 1"} {
		g := newAccessFixture(t, allowing(byTTY(tty), "lock", 1))
		g.plug(ttys(0)...).want("at first", want)
		g.restart(func(c *Config) { c.Names, c.Policy.Choices = nil, nil }) // a different tty becomes the adapter's main tty
		g.plug(ttys(8)...).want("other numbers", want, lost)
	}
}

// An upgrade may come with a reboot that renumbers the ttys. The restriction must then be recovered from the saved
// names.
func TestRestrictionFromSavedNames(t *testing.T) {
	g := newAccessFixture(t, allowing(byTTY(0), "lock", 1))
	g.plug(lockAt(0), meterAt(1)).access()
	g.restart(func(c *Config) { c.Restrictions = nil })
	g.plug(lockAt(2), meterAt(1)).want("another tty", "1 123", lost)
}

func TestLostRestrictions(t *testing.T) {
	dongle := profile.Candidate{Path: "/dev/tty-test5", Hardware: registry.Hardware{VID: "1cf1", PID: "0030", Port: "1-5"}}
	lock := allowing(profile.Match{VID: "0403", Path: lockAt(0).Path}, "lock", 1)
	g := newAccessFixture(t, lock, with(allowing(profile.Match{VID: "1cf1"}, ""), profile.AccessEmpty))
	g.plug(lockAt(0), meterAt(1), dongle).access()
	g.plug(lockAt(2), meterAt(1), dongle).access()
	g.restart(func(c *Config) { c.Restrictions, c.RestrictionsLost = nil, true })
	g.want("the worst case", "1 1 ", emptied, lost, lost)
}

// TestRestrictionNeverLapses runs random restarts, replugs and rule edits. Once a rule has matched a stick, only
// members in that rule's current allow list may open the stick.
func TestRestrictionNeverLapses(t *testing.T) {
	for seed := range seeds.Few(t, 40) {
		random := rand.New(rand.NewPCG(seed, 0))
		rules := []profile.Rule{allowing(byTTY(0), "a", 1), allowing(profile.Match{Port: "1-2"}, "b", 2), allowing(byTTY(2), "c"), allowing(byTTY(3), "d", 1, 3)}
		g, had := newAccessFixture(t), map[string][]string{}
		g.restart()

		for step := range 25 {
			rules = slices.Clone(rules)
			switch r := &rules[random.IntN(len(rules))]; random.IntN(6) {
			case 0:
				g.restart()
			case 1:
				random.Shuffle(len(rules), func(i, j int) { rules[i], rules[j] = rules[j], rules[i] })
			case 2:
				if r.HasAllow() && step > 0 {
					r.Allow, r.Access = nil, profile.AccessEmpty
				}
			case 3:
				r.Match = byTTY(10 + step)
			default:
				ttys, ports := random.Perm(6), random.Perm(6)
				g.here = nil
				for i, serial := range []string{"L0CK77", "METER7", "", "0001"} {
					if random.IntN(4) > 0 {
						g.here = append(g.here, stickAt(serial, ttys[i], fmt.Sprint("1-", ports[i])))
					}
				}
			}

			for i, access := range g.edit(rules...).access() {
				c := g.here[i]
				if at := slices.IndexFunc(rules, func(r profile.Rule) bool { return r.Match.Matches(c) }); at >= 0 {
					had[c.Hardware.Serial] = append(had[c.Hardware.Serial], rules[at].Name)
				}
				for _, r := range rules {
					for _, n := range strings.Trim(access, "-") {
						if r.HasAllow() && slices.Contains(had[c.Hardware.Serial], r.Name) && !slices.Contains(r.Allow, identity.NodeID{byte(n - '0')}) {
							t.Fatalf("seed %d, step %d: member %c may open %+v, against rule %s", seed, step, n, c, r.Name)
						}
					}
				}
			}
		}
	}
}

func TestPathRuleCatchesRadio(t *testing.T) {
	dongle := profile.Candidate{Path: lockAt(0).Path, Hardware: registry.Hardware{VID: "1cf1", PID: "0030", Serial: "DE2477"}}
	for want, rules := range map[string][]profile.Rule{
		"a modbus device": {{Protocol: profile.ProtocolModbus}},
		"a zwave device":  {{Kind: "zwave"}, {Profile: "zwave"}, {Name: "{{.Node}}-zwave"}},
		"a serial device": {{Kind: "serial", Name: "zigbee"}},
		"":                {{}, {Name: "lamps"}, {Kind: "zigbee"}, {Name: "zigbee-beside-zwave"}, {Kind: "thread", Match: profile.Match{Serial: "DE2477"}}},
	} {
		for _, rule := range rules {
			rule.Match.Path = dongle.Path
			g := newAccessFixture(t, rule)
			g.plug(dongle).access()

			found := g.Snapshot().AccessProblems()
			switch {
			case want == "":
				if len(found) > 0 {
					t.Errorf("%+v: problems = %v, want none", rule, found)
				}
			case len(found) != 1:
				t.Errorf("%+v: problems = %v, want one", rule, found)
			case found[0].Code != problem.RuleWrongKind:
				t.Errorf("%+v: code = %v, want %v", rule, found[0].Code, problem.RuleWrongKind)
			case !strings.Contains(found[0].Cause, want):
				t.Errorf("%+v: cause = %q, want it to contain %q", rule, found[0].Cause, want)
			}

			if g.plug(lockAt(0)).access(); len(g.Snapshot().AccessProblems()) > 0 {
				t.Errorf("%+v: problems with a plain adapter = %v, want none", rule, g.Snapshot().AccessProblems())
			}
		}
	}
}

// A host lists its saved sticks even if it has not been able to list its ports yet.
func TestPortsBeforeTheFirstListing(t *testing.T) {
	g := newAccessFixture(t, allowing(profile.Match{Serial: "L0CK77"}, "", 1))
	g.plug(lockAt(0)).access()
	if _, err := g.Decide(lockAt(0).Path, profile.Choice{Name: "door"}); err != nil {
		t.Fatal(err)
	}
	g.access()

	g.restart()
	if _, away := g.Snapshot().Ports(); len(away) != 1 || !strings.Contains(away[0].Rule, identity.NodeID{1}.String()) {
		t.Errorf("unplugged ports = %+v, want the lock, and a suggested rule with its allow list", away)
	}
}
