package publish_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/seeds"
)

// TestRepairSequences runs random commands, rule edits, replugs and restarts. Access and settings may change only
// as a command or an edit requests, and a successful command must apply all its flags. The model follows
// docs/security.md and docs/devices.md, and shares no code with the Publisher.
func TestRepairSequences(t *testing.T) {
	played := map[string]int{}
	for seed := range seeds.Few(t, 100) {
		synctest.Test(t, func(t *testing.T) {
			h := newSequenceFixture(t, seed, played)
			defer h.Close()
			for range 60 {
				h.step()
			}
			played["sequences"]++
		})
	}
	t.Log(played)
}

// hosts is a set of the members 1 to 3, one bit each.
type hosts uint8

const everybody hosts = 0b111

func (s hosts) nodes() (all []identity.NodeID) {
	for n := range byte(3) {
		if s&(1<<n) != 0 {
			all = append(all, identity.NodeID{n + 1})
		}
	}
	return all
}

// allowKey models the allow key in the configuration. form is "list", "all", "none" or "empty", or "" if the key
// is absent.
type allowKey struct {
	form  string
	hosts hosts // set if form is "list"
}

func (k allowKey) access() profile.Access {
	return map[string]profile.Access{"all": profile.AccessAll, "none": profile.AccessOnly, "empty": profile.AccessEmpty}[k.form]
}

// flags are the settings that both a command and a rule can give.
type flags struct {
	name   string
	line   line.Settings
	expect time.Duration
}

func (f flags) or(o flags) flags {
	return flags{cmp.Or(f.name, o.name), cmp.Or(f.line, o.line), cmp.Or(f.expect, o.expect)}
}

// writtenRule models a rule in the configuration. Its pointer identifies it across edits.
type writtenRule struct {
	match profile.Match
	flags
	allow   allowKey
	read    hosts
	hadItem bool
}

func (r *writtenRule) restricts() bool {
	return r.allow.form == "list" || r.allow.form == "none" || r.allow.form == "empty" && r.hadItem
}

// ownedStick is a stick together with its expected state.
type ownedStick struct {
	profile.Candidate
	isPlugged, isUnpublished bool
	isRenumbered             bool   // it may have got its name only through its tty number
	hadPathRule              bool   // a path rule matched it when it was last plugged in
	given                    flags  // settings from publish commands
	name                     string // current device name
	// must holds the rules that have to restrict the stick. may adds those that matched it at a time when the
	// owner might not have noticed.
	must, may map[*writtenRule]bool
	ttys      []string // all paths that it has had
}

// heldName is what a name passes on to its next stick.
type heldName struct {
	given     flags // without the name
	must, may map[*writtenRule]bool
	isChosen  bool // a command or a rule has spelled it out, so it must pass these on; any other name may
	// renamed is the last holder if a command has renamed it, or that stick's replacement. While it is plugged in,
	// only the restrictions pass on.
	renamed *ownedStick
}

// sequenceFixture is an owner with its saved state, and a model of its sticks and rules.
type sequenceFixture struct {
	*bridgetest.Fixture
	random  *rand.Rand
	played  map[string]int
	steps   []string
	diskMu  sync.Mutex // guards disk, which the publisher's timers also write
	disk    publish.Config
	publish profile.Publish

	sticks         []*ownedStick
	rules, deleted []*writtenRule
	defaultAllow   allowKey
	names          map[string]*heldName
	hasRestarted   bool // the last change was applied through a restart
}

func newSequenceFixture(t *testing.T, seed uint64, played map[string]int) *sequenceFixture {
	h := &sequenceFixture{random: rand.New(rand.NewPCG(seed, 0)), played: played, publish: []profile.Publish{profile.PublishAll, profile.PublishListed}[seed%2]}
	h.names = map[string]*heldName{}
	for n := range 5 {
		c := bridgetest.USB("", []string{"0403", "067b"}[n%2], "6001", fmt.Sprint("ST1CK", n), fmt.Sprint("1-", n))
		h.sticks = append(h.sticks, &ownedStick{Candidate: c, must: map[*writtenRule]bool{}, may: map[*writtenRule]bool{}})
	}
	h.disk = publish.Config{
		PollInterval:   time.Hour,
		OnNames:        func(all []publish.Named) { store(h, &h.disk.Names, all) },
		OnChoices:      func(all []profile.Choice) { store(h, &h.disk.Policy.Choices, all) },
		OnRestrictions: func(all []publish.Restriction) { store(h, &h.disk.Restrictions, all) },
		OnTTYRules:     func(all publish.TTYRules) { store(h, &h.disk.TTYRules, all) },
		OnNameRecords:  func(all publish.NameRecords) { store(h, &h.disk.NameRecords, all) },
	}
	h.Fixture = bridgetest.NewFixture(t, h.config())
	time.Sleep(11 * time.Second) // wait out the 10 s start-up delay for naming sticks
	return h
}

// store sets a field of h.disk.
func store[T any](h *sequenceFixture, field *T, value T) {
	h.diskMu.Lock()
	defer h.diskMu.Unlock()
	*field = value
}

func (h *sequenceFixture) config() publish.Config {
	h.diskMu.Lock()
	config := h.disk
	h.diskMu.Unlock()
	config.Policy.Publish, config.Policy.DefaultAllow, config.Policy.DefaultAccess = h.publish, h.defaultAllow.hosts.nodes(), h.defaultAllow.access()
	for _, r := range h.rules {
		config.Policy.Rules = append(config.Policy.Rules, profile.Rule{
			Match: r.match, Name: r.name, Line: r.line, Expect: r.expect, Allow: r.allow.hosts.nodes(), Access: r.allow.access(), AllowRead: r.read.nodes(),
		})
	}
	return config
}

func oneOf[T any](h *sequenceFixture, all ...T) T { return all[h.random.IntN(len(all))] }

func (h *sequenceFixture) tell(kind string, details ...any) {
	h.played[kind]++
	h.steps = append(h.steps, fmt.Sprintf("%s %v", kind, details))
}

func (h *sequenceFixture) fail(format string, args ...any) {
	h.T.Helper()
	h.T.Fatalf("%s\nafter:\n%s", fmt.Sprintf(format, args...), strings.Join(h.steps, "\n"))
}

func (h *sequenceFixture) someFlags() flags {
	return flags{
		oneOf(h, "", "", "", "lock", "door", "meter"),
		oneOf(h, line.Settings{}, line.Settings{}, lineAt(2400), lineAt(9600)),
		oneOf(h, 0, 0, 0, 100*time.Hour, 200*time.Hour),
	}
}

func lineAt(baud int) line.Settings {
	settings, _ := line.Parse(fmt.Sprint(baud, "e71"))
	return settings
}

func (h *sequenceFixture) someAllow() allowKey {
	k := allowKey{form: oneOf(h, "", "", "list", "list", "list", "all", "none", "empty")}
	if k.form == "list" {
		k.hosts = hosts(1 + h.random.IntN(7))
	}
	return k
}

func (h *sequenceFixture) someTTY() string { return fmt.Sprint("/dev/tty-test", h.random.IntN(6)) }

// someMatch returns a random match that no current or deleted rule uses.
func (h *sequenceFixture) someMatch() profile.Match {
	s := oneOf(h, h.sticks...).Hardware
	m := oneOf(h, profile.Match{Serial: s.Serial}, profile.Match{Serial: s.Serial}, profile.Match{Port: s.Port}, profile.Match{VID: s.VID}, profile.Match{Path: h.someTTY()})
	if slices.ContainsFunc(slices.Concat(h.rules, h.deleted), func(r *writtenRule) bool { return r.match == m }) {
		return profile.Match{Serial: fmt.Sprint("TYP0", len(h.steps))}
	}
	return m
}

// ruleOf returns the first rule that matches s, or an empty rule. isSure is false if s is unplugged and a rule
// matches its last tty, a case that the manual leaves unspecified.
func (h *sequenceFixture) ruleOf(s *ownedStick) (r *writtenRule, isSure bool) {
	isSure = s.isPlugged || !slices.ContainsFunc(h.rules, func(r *writtenRule) bool { return r.match.Path == s.Path })
	seen := s.Candidate
	if !s.isPlugged && !s.hadPathRule { // ignore path rules that were added after the stick was unplugged
		seen.Path = "/dev/tty-without-rule"
	}
	if at := slices.IndexFunc(h.rules, func(r *writtenRule) bool { return r.match.Matches(seen) }); at >= 0 {
		return h.rules[at], isSure
	}
	return &writtenRule{}, isSure
}

func (h *sequenceFixture) step() {
	s, mayRename := oneOf(h, h.sticks...), true
	switch n := h.random.IntN(20); {
	case n < 4:
		h.replug(s)
	case n < 10:
		h.command(s)
	case n < 11:
		h.unpublish(s)
	case n < 13:
		h.tell("restart")
		h.RestartOwnerWith(h.config)
		mayRename = false
	case n < 14:
		h.defaultAllow = h.someAllow()
		h.tell("default_allow", h.defaultAllow)
		mayRename = false
	default:
		h.edit()
	}

	if h.hasRestarted = h.random.IntN(8) == 0; h.hasRestarted {
		h.tell("restart with that")
		h.RestartOwnerWith(h.config)
	}
	h.Update(h.config().Policy)

	for _, wait := range []time.Duration{0, 11 * time.Second} { // after a start, a stick may wait 10 s for its name
		time.Sleep(wait)
		synctest.Wait()
		h.followNames(mayRename)
		h.remember()
		h.rememberNames()
	}
	for _, s := range h.sticks {
		h.check(s)
	}
}

func (h *sequenceFixture) replug(s *ownedStick) {
	if s.isPlugged = !s.isPlugged; s.isPlugged {
		for s.Path = h.someTTY(); slices.ContainsFunc(h.sticks, func(o *ownedStick) bool { return o != s && o.isPlugged && o.Path == s.Path }); {
			s.Path = h.someTTY()
		}
		s.ttys = append(s.ttys, s.Path)
	}
	h.tell("replug", s.Hardware.Serial, s.Path, s.isPlugged)
	var here []profile.Candidate
	for _, s := range h.sticks {
		if s.isPlugged {
			here = append(here, s.Candidate)
		}
	}
	h.Plug(here...)
}

func (h *sequenceFixture) edit() {
	if len(h.rules) == 0 || len(h.rules) < 4 && h.random.IntN(3) == 0 {
		r := &writtenRule{match: h.someMatch(), flags: oneOf(h, flags{}, h.someFlags()), allow: h.someAllow()}
		if len(h.deleted) > 0 && h.random.IntN(3) == 0 {
			r, h.deleted = h.deleted[0], h.deleted[1:]
		}
		h.rules = slices.Insert(h.rules, h.random.IntN(len(h.rules)+1), r)
	} else {
		switch r := oneOf(h, h.rules...); h.random.IntN(7) {
		case 0:
			h.rules, h.deleted = slices.DeleteFunc(h.rules, func(o *writtenRule) bool { return o == r }), append(h.deleted, r)
		case 1:
			h.random.Shuffle(len(h.rules), func(i, j int) { h.rules[i], h.rules[j] = h.rules[j], h.rules[i] })
		case 2, 3:
			r.match = h.someMatch()
		case 4:
			r.flags = h.someFlags()
		default:
			r.allow, r.read = h.someAllow(), oneOf(h, 0, 0, hosts(h.random.IntN(8)))
		}
	}

	var written []string
	for _, r := range h.rules {
		r.hadItem = r.allow.form != "" && (r.hadItem || r.allow.form != "empty" || r.read != 0)
		written = append(written, fmt.Sprintf("{%s %q %v %v allow %v read %d}", r.match.YAML(), r.name, r.line, r.expect, r.allow, r.read))
		for _, s := range h.sticks {
			if r.allow.form == "" { // deleting the key ends the restriction
				delete(s.must, r)
				delete(s.may, r)
			}
		}
		for _, held := range h.names {
			if r.allow.form == "" {
				delete(held.must, r)
			}
		}
	}
	h.tell("edit", written)
}

// command publishes or renames s, or lets it replace an unplugged stick.
func (h *sequenceFixture) command(s *ownedStick) {
	said := h.someFlags()
	if other := oneOf(h, h.sticks...); !other.isPlugged && other.name != "" {
		said.name = other.name
	}
	isDecision := func(p problem.Problem) bool {
		return p.Code == problem.DeviceReplaced && p.Object == "device "+said.name
	}
	if !s.isPlugged || slices.ContainsFunc(h.Publisher.Diagnose(), isDecision) { // TestEitherAdapterCanBeChosen covers that command
		return
	}

	var old *ownedStick
	if at := slices.IndexFunc(h.sticks, func(o *ownedStick) bool { return o != s && o.name == said.name }); at >= 0 && said.name != "" {
		old = h.sticks[at]
	}

	port, err := h.Publisher.Publish(h.T.Context(), s.Path, profile.Choice{Name: said.name, Line: said.line, Options: profile.Options{Expect: said.expect}})
	if err != nil {
		h.tell("refused", s.Hardware.Serial, said, err)
		if old == nil {
			h.fail("Publish failed with %v, want success, since no other stick has the name", err)
		}
		if r, isSure := h.ruleOf(old); !old.isPlugged && isSure {
			if r.flags == (flags{}) {
				h.fail("Publish failed with %v, want success, since the old stick has no settings from a rule", err)
			}
			if next := err.(*client.Error).Next; !strings.Contains(next, s.Hardware.Serial) {
				h.fail("advice = %q, want a match for %s", next, s.Hardware.Serial)
			}
		}
		return
	}

	h.tell("publish", s.Hardware.Serial, said)
	if port.Device == "" {
		h.fail("Publish succeeded, but the port has no device name")
	}
	if want := cmp.Or(said.name, s.name); want != "" && port.Device != want {
		h.fail("device = %q, want %q", port.Device, want)
	}
	if s.name != "" && s.name != port.Device {
		h.tell("rename")
		h.names[s.name].renamed = s
		if port.Changes.OldName != s.name {
			h.fail("the rename of %s is reported as %+v", s.name, port.Changes)
		}
	}

	if old != nil {
		h.tell("replace", old.Hardware.Serial)
		if old.isPlugged || !port.Changes.Replaced {
			h.fail("old stick plugged in: %v, changes: %+v; want it unplugged, and Replaced set", old.isPlugged, port.Changes)
		}
		if r, isSure := h.ruleOf(old); isSure {
			wantSettings(h, port, said.or(s.given).or(old.given).or(r.flags))
			if r.restricts() {
				old.must[r] = true
			}
		}
		said = said.or(s.given).or(old.given)
		maps.Copy(s.must, old.must)
		maps.Copy(s.may, old.may)
		old.given, old.name = flags{}, ""
		for _, held := range h.names {
			if held.renamed == old {
				held.renamed = s
			}
		}
	}

	s.given, s.isUnpublished = said.or(s.given), false
	if port.Device != s.name {
		h.inherit(s, port.Device, false)
	}
	s.name = port.Device
}

func (h *sequenceFixture) unpublish(s *ownedStick) {
	r, isSure := h.ruleOf(s)
	what, hasRule := s.name, r.match != profile.Match{}
	if s.isPlugged {
		what = s.Path
	}
	if what == "" || !isSure {
		return
	}

	port, err := h.Publisher.Unpublish(h.T.Context(), what)
	h.tell("unpublish", s.Hardware.Serial, err)
	if err != nil && !hasRule {
		h.fail("Unpublish of a port without a rule = %v, want nil", err)
	}
	if port.Device != "" && (!hasRule || s.name == "") {
		h.fail("device after Unpublish = %q, want none", port.Device)
	}
	if err == nil {
		s.given, s.isUnpublished = flags{}, s.isUnpublished || !hasRule
		if held := h.names[s.name]; held != nil {
			held.given = flags{}
		}
	}
}

// followNames copies the published names into the model. A stick inherits from each name that it gets.
func (h *sequenceFixture) followNames(mayRename bool) {
	names := map[*ownedStick]string{}
	for _, text := range h.Published() {
		words := strings.Fields(text)
		names[h.sticks[slices.IndexFunc(h.sticks, func(s *ownedStick) bool { return s.Hardware.Port == words[2] })]] = words[0]
	}

	for _, s := range h.sticks {
		if names[s] == s.name {
			continue
		}
		if !mayRename {
			h.fail("%s was renamed from %q to %q, want no rename", s.Hardware.Serial, s.name, names[s])
		}

		r, _ := h.ruleOf(s)
		isByTTY := r.match.Path != "" && s.given.name == "" // under a tty rule, a known stick does not count as a replacement
		h.inherit(s, names[s], isByTTY)
	}

	for _, s := range h.sticks {
		s.name = names[s]
	}
}

// inherit gives s the restrictions and the command settings of a name that it has got.
func (h *sequenceFixture) inherit(s *ownedStick, name string, mayLackSettings bool) {
	held := h.names[name]
	if held == nil {
		return
	}

	h.tell("inherit", s.Hardware.Serial, name)
	maps.Copy(s.may, held.may)
	if held.isChosen {
		maps.Copy(s.must, held.must)
	}

	if old := held.renamed; old != nil && old != s && old.isPlugged {
		h.tell("no replacement")
		s.isRenumbered = mayLackSettings
		return
	}
	if held.isChosen && !mayLackSettings {
		s.given = s.given.or(held.given)
		return
	}
	for _, o := range h.config().Policy.Choices { // either outcome is right
		if o.Match.Serial == s.Hardware.Serial {
			s.given = s.given.or(flags{line: o.Line, expect: o.Options.Expect})
		}
	}
	s.isRenumbered = mayLackSettings
}

// rememberNames records what each name has to pass on.
func (h *sequenceFixture) rememberNames() {
	for _, s := range h.sticks {
		if s.name == "" {
			continue
		}
		own, isSure := h.ruleOf(s)
		h.names[s.name] = &heldName{
			given: flags{line: s.given.line, expect: s.given.expect}, must: maps.Clone(s.must), may: maps.Clone(s.may),
			isChosen: isSure && s.name == cmp.Or(s.given.name, own.name) && !s.isRenumbered,
		}
	}
}

// remember updates the expected restrictions, following "Restrictions stay" in the manual.
func (h *sequenceFixture) remember() {
	for _, s := range h.sticks {
		own, isSure := h.ruleOf(s)
		if s.isPlugged {
			s.hadPathRule = own.match.Path != ""
		}
		isSure = isSure && (s.isPlugged || s.name != "" && (!s.hadPathRule || own.match.Serial != ""))

		for _, r := range h.rules {
			if s.Path == "" || !r.match.Matches(s.Candidate) {
				continue
			}
			if isSure && r != own {
				// At start-up, the owner first matches each stick without its tty.
				if r.restricts() && h.hasRestarted && own.match.Path != "" {
					s.may[r] = true
				}
				continue
			}

			if r.match.Serial != "" && (r.restricts() || r.allow.form == "all") { // a rule for this stick alone replaces other restrictions
				isOther := func(o *writtenRule, _ bool) bool { return o != r }
				if maps.DeleteFunc(s.must, isOther); s.isPlugged {
					maps.DeleteFunc(s.may, isOther)
				}
			}
			if r.restricts() {
				if s.may[r] = true; isSure {
					s.must[r] = true
				}
			}
		}
	}
}

// allowed returns who may open and read a stick with the given rule and remembered restrictions, following "Who
// may open a device" in the manual.
func (h *sequenceFixture) allowed(own *writtenRule, remembered map[*writtenRule]bool) (open, read hosts) {
	switch {
	case own.restricts():
		open = own.allow.hosts
	case own.allow.form == "all", h.defaultAllow.form == "", h.defaultAllow.form == "all":
		open = everybody
	default:
		open = h.defaultAllow.hosts
	}
	read = open | own.read
	for _, r := range h.rules {
		if remembered[r] && r.restricts() {
			open, read = open&r.allow.hosts, read&(r.allow.hosts|r.read)
		}
	}
	return open, read
}

func (h *sequenceFixture) portOf(s *ownedStick) client.SerialPort {
	ports := h.Publisher.Ports()
	return ports[slices.IndexFunc(ports, func(p client.SerialPort) bool { return p.Path == s.Path })]
}

func (h *sequenceFixture) hasSettings(s *ownedStick, want flags) bool {
	have, expect := h.portOf(s).Settings, ""
	if want.expect > 0 {
		expect = want.expect.String()
	}
	return have.Line.Value == cmp.Or(want.line, line.Default()).String() && have.Expect.Value == expect
}

// wantSettings checks the port against the line and expect settings that are nonzero in want.
func wantSettings(h *sequenceFixture, port client.SerialPort, want flags) {
	have := port.Settings
	if !want.line.IsZero() && have.Line.Value != want.line.String() {
		h.fail("%s: line = %s, want %v", port.Device, have.Line.Value, want.line)
	}
	if want.expect > 0 && have.Expect.Value != want.expect.String() {
		h.fail("%s: expect = %s, want %v", port.Device, have.Expect.Value, want.expect)
	}
}

func (h *sequenceFixture) check(s *ownedStick) {
	if !s.isPlugged {
		return
	}

	own, _ := h.ruleOf(s)
	isWanted := h.publish == profile.PublishAll || own.match != profile.Match{} || s.given != flags{}
	if s.isUnpublished && s.name != "" {
		h.fail("%s is published as %q, want it unpublished", s.Hardware.Serial, s.name)
	}
	if !s.isUnpublished && isWanted && s.name == "" {
		h.fail("%s is unpublished, want it published", s.Hardware.Serial)
	}
	if s.name == "" {
		return
	}

	if want := s.given.or(own.flags); !h.hasSettings(s, want) {
		h.fail("%s has %+v, want %+v", s.Hardware.Serial, h.portOf(s).Settings, want)
	}

	var open, read hosts
	for n, node := range everybody.nodes() {
		if h.Publisher.Allows(s.name, node) {
			open |= 1 << n
		}
		if h.Publisher.Shows(s.name, node) {
			read |= 1 << n
		}
	}

	mostOpen, mostRead := h.allowed(own, s.must)
	leastOpen, leastRead := h.allowed(own, s.may)
	// A rule may also have matched a stick before its match was changed to a tty.
	wasMatched := func(o *ownedStick) bool { return o != s && (slices.Contains(o.ttys, own.match.Path) || o.may[own]) }
	if own.match.Path != "" && slices.ContainsFunc(h.sticks, wasMatched) {
		// The rule may have matched a different stick first, in which case it can only narrow this one's access.
		elsewhere := *s
		elsewhere.Path = "/dev/tty-without-rule"
		next, _ := h.ruleOf(&elsewhere)
		nextOpen, nextRead := h.allowed(next, s.may)
		leastOpen, leastRead = leastOpen&nextOpen, leastRead&nextRead
	}

	if open&^mostOpen|leastOpen&^open|read&^mostRead|leastRead&^read != 0 {
		h.fail("%s: %03b may open it, want %03b to %03b; %03b may read, want %03b to %03b", s.Hardware.Serial, open, leastOpen, mostOpen, read, leastRead, mostRead)
	}

	h.played["checks"]++
	if mostOpen == leastOpen && mostRead == leastRead {
		h.played["exact checks"]++
	}
}
