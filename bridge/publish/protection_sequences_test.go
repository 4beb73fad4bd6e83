package publish_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/seeds"
)

// TestNamesKeepProtection runs random plugs, moves, replacements, renames, rule edits and restarts. A working name
// must never be less protected than before, unless a person has asked for that or the status reports it. And
// harmless steps must raise no problem, and give no device the settings of different equipment. The test sees
// only what a user sees: the list of ports, the access checks, the problems and the registry entries.
func TestNamesKeepProtection(t *testing.T) {
	t.Run("any steps", testAnySteps)
	t.Run("harmless steps", testHarmlessSteps)
}

func testAnySteps(t *testing.T) {
	played := map[string]int{}
	for seed := range seeds.Few(t, 25) {
		synctest.Test(t, func(t *testing.T) {
			w := &workshop{site: newSite(t), random: rand.New(rand.NewPCG(seed, 1)), played: played, had: map[string]*observed{}}
			defer w.Close()
			for range 80 {
				w.step()
				w.check()
			}
		})
	}
	t.Log(played)
}

// The names that programs use. Other names are by-products.
var workingNames = []string{"lock", "door"}

var protectingKeys = []string{"max_stale", "protocol", "line"}

// workshopSticks has four generic adapters, and one radio whose profile sets max_stale.
var workshopSticks = []string{"ADAPT0", "ADAPT1", "ADAPT2", "ADAPT3", radioSerial}

// observed is the protection of a name. Its settings are texts by key, and are empty if they are off.
type observed struct {
	settings map[string]string
	sources  map[string]string
	guests   []bool // for each of the hosts 1 and 2, whether it may open the device
}

// workshop is a site at which a person does random things.
type workshop struct {
	*site
	random *rand.Rand
	played map[string]int
	steps  []string
	had    map[string]*observed // by name; what must not be lost
}

func pick[T any](w *workshop, all ...T) T { return all[w.random.IntN(len(all))] }

func (w *workshop) tell(kind string, details ...any) {
	w.played[kind]++
	w.steps = append(w.steps, fmt.Sprintf("%s %+v", kind, details))
}

func (w *workshop) step() {
	port, name := w.random.IntN(len(w.sockets)), pick(w, workingNames...)
	switch n := w.random.IntN(20); {
	case n < 6:
		w.put(port, pick(w, workshopSticks...))
		w.tell("plug", w.sockets)
	case n < 8:
		w.put(port, "")
		w.tell("pull", w.sockets)
	case n < 13:
		w.command(port, pick(w, name, name, "spare", ""))
	case n < 14:
		_, err := w.Publisher.Unpublish(w.Ctx, name)
		w.tell("unpublish", name, err)
		if err == nil {
			w.excuse(name, protectingKeys...)
		}
	case n < 15:
		w.tell("restart")
		w.restart()
	default:
		w.editRules()
	}
	w.settle()
}

// someOptions returns random values for the protecting keys, and the keys that it has set.
func (w *workshop) someOptions() (o profile.Choice, keys []string) {
	o.Options.MaxStale = pick(w, 0, 0, 0, time.Second, 5*time.Second, -1)
	o.Options.Protocol = pick(w, "", "", "", "", profile.ProtocolModbus)
	if baud := pick(w, 0, 0, 0, 2400, 9600); baud > 0 {
		o.Line = lineAt(baud)
	}
	return o, keysOf(o.Over(profile.Rule{}))
}

func keysOf(r profile.Rule) (keys []string) {
	for _, s := range r.Settings() {
		if s.Value != "" && slices.Contains(protectingKeys, s.Key) {
			keys = append(keys, s.Key)
		}
	}
	return keys
}

func (w *workshop) command(socket int, name string) {
	choice, keys := w.someOptions()
	choice.Name = name
	port, err := w.Publisher.Publish(w.Ctx, ttyAt(socket), choice)
	w.tell("publish", socket, choice.KeysMissingFrom(profile.Rule{}), err)
	if err == nil {
		w.settle()
		w.excuse(cmp.Or(w.portAt(socket).Device, port.Device), keys...)
	}
}

// editRules makes one edit. An allow list belongs to its rule for good, and no rule with allow selects a single
// stick, so only deleting such a rule may widen the access.
func (w *workshop) editRules() {
	someMatch := func(hasAllow bool) profile.Match {
		socket := w.random.IntN(len(w.sockets))
		m := pick(w, profile.Match{Port: fmt.Sprint("1-", socket)}, profile.Match{Path: ttyAt(socket)}, profile.Match{Serial: pick(w, workshopSticks...)})
		isTaken := slices.ContainsFunc(w.rules, func(r profile.Rule) bool { return r.Match == m })
		if isTaken || (hasAllow && m.Serial != "") {
			return profile.Match{Port: fmt.Sprint("9-", len(w.steps))}
		}
		return m
	}

	// An edit names a key only for the names that get it from the edited rule, before or afterwards.
	options, keys := w.someOptions()
	at, setsFirstLine := w.random.IntN(4), false
	switch {
	case at >= len(w.rules):
		r := options.Over(profile.Rule{Name: pick(w, "", "lock", "door"), Allow: pick(w, nil, nil, []identity.NodeID{{1}}, []identity.NodeID{{2}})})
		r.Match = someMatch(r.HasAllow())
		w.rules, at = append(w.rules, r), len(w.rules)
	case w.random.IntN(6) == 0:
		w.excuseRule(at, keysOf(w.rules[at]))
		if w.rules[at].HasAllow() {
			w.excuse("lock", "allow")
			w.excuse("door", "allow")
		}
		w.rules[at], keys = profile.Rule{Match: profile.Match{Serial: fmt.Sprint("GONE", len(w.steps))}}, nil // keeps the other rules' numbers
	case w.random.IntN(3) == 0:
		w.excuseRule(at, keys)
		w.rules[at] = options.Over(w.rules[at])
	case w.random.IntN(2) == 0:
		w.rules[at].Name, keys = pick(w, "", "lock", "door"), nil
	default:
		w.rules[at].Match, keys = someMatch(w.rules[at].HasAllow()), nil
		setsFirstLine = w.rules[at].Line != line.Settings{}
	}

	w.tell("edit", at, w.rules[at].YAML())
	w.apply(w.random.IntN(4) == 0)
	for _, name := range workingNames {
		port := w.portNamed(name)
		for key, s := range port.AllSettings() {
			isUnplugged := port.Device == "" // its rule is not shown
			hadDefaultLine := key == "line" && w.had[name] != nil && w.had[name].settings[key] == line.Default().String()
			isNamed := slices.Contains(keys, key) || (setsFirstLine && hadDefaultLine)
			if (isUnplugged || s.By == ruleKey(at)) && isNamed {
				w.excuse(name, key)
			}
		}
	}
}

func ruleKey(at int) string { return fmt.Sprintf("devices.rules[%d]", at) }

// excuseRule excuses the keys for the names that have got them from a rule.
func (w *workshop) excuseRule(at int, keys []string) {
	for name, had := range w.had {
		for _, key := range keys {
			if had.sources[key] == ruleKey(at) {
				w.excuse(name, key)
			}
		}
	}
}

// excuse records that a person has named these keys for a name.
func (w *workshop) excuse(name string, keys ...string) {
	had := w.had[name]
	for _, key := range keys {
		switch {
		case had == nil:
		case key == "allow":
			had.guests = []bool{true, true}
		default:
			delete(had.settings, key)
		}
	}
}

func (w *workshop) observe(port client.SerialPort) *observed {
	now := &observed{settings: map[string]string{"protocol": port.Settings.Protocol.Value}, sources: map[string]string{}}
	for key, s := range port.AllSettings() {
		now.sources[key] = s.By
	}
	if limit := port.StaleLimits.MaxStale.Value; limit != "off" {
		now.settings["max_stale"] = limit
	}
	now.settings["line"] = port.Settings.Line.Value
	for _, host := range []identity.NodeID{{1}, {2}} {
		now.guests = append(now.guests, w.Publisher.Allows(port.Device, host))
	}
	return now
}

func isWeaker(key, was, now string) bool {
	if key == "max_stale" && was != "" && now != "" {
		before, _ := time.ParseDuration(was)
		after, _ := time.ParseDuration(now)
		return after > before
	}
	return was != "" && now != was
}

// isCaught reports whether the status says that a rule matches a port only because of its tty number.
func (w *workshop) isCaught(port client.SerialPort) bool {
	at := slices.IndexFunc(w.rules, func(r profile.Rule) bool { return r.Match.Matches(port.Candidate) })
	return !w.problem(problem.RuleCaughtStick, ruleKey(at)).IsZero()
}

func (w *workshop) check() {
	for _, port := range w.Publisher.Ports() {
		if !slices.Contains(workingNames, port.Device) {
			continue
		}
		now := w.observe(port)
		had := cmp.Or(w.had[port.Device], &observed{guests: []bool{true, true}})
		reported := w.weakened(port.Device).Cause
		w.played["checks"]++

		for _, key := range protectingKeys {
			switch was := had.settings[key]; {
			case strings.Contains(reported, key+" is "):
				w.played["reported losses"]++
				now.settings[key], now.sources[key] = was, had.sources[key] // the report must last
			case isWeaker(key, was, now.settings[key]):
				w.T.Fatalf("%s has %s %q, want %q or a problem, after:\n%s", port.Device, key, now.settings[key], was, strings.Join(w.steps, "\n"))
			}
		}

		for host, mayOpen := range now.guests {
			if mayOpen && !had.guests[host] {
				w.T.Fatalf("host %d may open %s, want it refused as before, after:\n%s", host+1, port.Device, strings.Join(w.steps, "\n"))
			}
		}
		if w.isCaught(port) { // this limit is on the wrong stick, and ends when the right one is back
			now.guests = had.guests
		}

		if !reflect.DeepEqual(now, w.had[port.Device]) {
			w.steps = append(w.steps, fmt.Sprintf("  %s is %s: %v %v %s", port.Device, port.Hardware.Serial, now.settings, now.guests, reported))
		}
		w.had[port.Device] = now
	}
}
