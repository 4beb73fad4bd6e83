package compat

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPromiseStoredData checks that stored state survives upgrades and downgrades. Each release creates all the
// state that it supports, and the current build must load all of it. The latest release must also load what the
// current build writes, and the files' structure must be unchanged since then.
func TestPromiseStoredData(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	today := release{name: "this tree", program: lab.Program(t)}

	if releases.IsTested(releases.First) {
		t.Run("f90d25b", func(t *testing.T) {
			t.Parallel()
			h := makeState(t, release{name: "f90d25b", program: lab.ProgramOf(t, releases.First), isFirst: true}, releases.Release{})
			h.wantWhole(today)
		})
	}

	releases.ForEach(t, "0.1.0", func(t *testing.T, r releases.Release) {
		old := release{name: r.Version, program: lab.ProgramOf(t, r.Revision)}
		later := slices.DeleteFunc(slices.Clone(laterStates), func(s laterState) bool { return !r.IsAtLeast(s.since) })
		// Index 0 holds the shapes from makeState, and index 1+i those from later[i].
		released, present := make([]fileShapes, 1+len(later)), make([]fileShapes, 1+len(later))
		t.Cleanup(func() { wantShapesKept(t, r, released, present) })

		play := func(maker, reader release, name string, shapes []fileShapes) {
			t.Run("made by "+name, func(t *testing.T) {
				t.Parallel()
				h := makeState(t, maker, r)
				shapes[0] = h.shapes()
				h.wantOpenedBy(reader)
			})
			for i, state := range later {
				t.Run(state.name+" made by "+name, func(t *testing.T) {
					t.Parallel()
					s := state.create(t, maker)
					shapes[1+i] = s.shapes()
					s.wantOpenedBy(reader)
				})
			}
		}
		play(old, today, "the release", released)
		if r.Version == releases.Newest().Version {
			play(today, old, "this tree", present)
		}
	})
}

// madeState is state that one release has written. The agent that wrote it is stopped.
type madeState interface {
	shapes() fileShapes
	wantOpenedBy(other release)
}

// laterState describes state that a later release added, and that makeState does not create.
type laterState struct {
	since, name string
	create      func(t *testing.T, maker release) madeState
}

var laterStates = []laterState{
	{"0.3.0", "restrictions, standby and Zigbee", func(t *testing.T, maker release) madeState { return makeState030(t, maker) }},
	{"0.4.0", "repairs and default_allow", func(t *testing.T, maker release) madeState { return makeState040(t, maker) }},
	{"0.5.0", "safeguards and admin token", func(t *testing.T, maker release) madeState { return makeState050(t, maker) }},
	{"0.6.0", "hub and distant members", func(t *testing.T, maker release) madeState { return makeFollowerState(t, maker) }},
	{"0.6.0", "forgotten members", func(t *testing.T, maker release) madeState { return makeForgottenState(t, maker) }},
	{"0.7.0", "dormant members", func(t *testing.T, maker release) madeState { return makeDormantState(t, maker) }},
	{"0.7.0", "audit, old secrets and hangup", func(t *testing.T, maker release) madeState { return makeAdminState(t, maker) }},
	{"0.8.0", "replaced adapter and max_stale", func(t *testing.T, maker release) madeState { return makeState080(t, maker) }},
	{"0.9.0", "name records", func(t *testing.T, maker release) madeState { return makeNameRecordsState(t, maker) }},
	{"0.9.0", "protection of opened names", func(t *testing.T, maker release) madeState { return makeOpenedProtectionState(t, maker) }},
	{"0.9.0", "removal delivery and identity_file", func(t *testing.T, maker release) madeState { return makeRemovalDeliveryState(t, maker) }},
	{"0.10.0", "last hold", func(t *testing.T, maker release) madeState { return makeLastHoldState(t, maker) }},
	{"0.10.0", "node IDs", func(t *testing.T, maker release) madeState { return makeNodeIDsState(t, maker) }},
	{"0.10.0", "idle terminal", func(t *testing.T, maker release) madeState { return makeIdleTerminalState(t, maker) }},
	{"0.10.0", "max_stale_to_device and renamed adapters", func(t *testing.T, maker release) madeState { return makeCommandLimitState(t, maker) }},
	{"0.10.0", "sources of a radio's settings", func(t *testing.T, maker release) madeState { return makeRadioSourcesState(t, maker) }},
	{"0.10.0", "provisional names", func(t *testing.T, maker release) madeState { return makeProvisionalNamesState(t, maker) }},
	{"0.12.0", "registry of a hub", func(t *testing.T, maker release) madeState { return makeHubRegistryState(t, maker) }},
	{"0.12.0", "removal progress and roll", func(t *testing.T, maker release) madeState { return makeRemovalProgressState(t, maker) }},
	{"0.12.0", "offers and reserved ports", func(t *testing.T, maker release) madeState { return makeOffersState(t, maker) }},
	{"0.12.0", "unsent job", func(t *testing.T, maker release) madeState { return makeUnsentJobState(t, maker) }},
	{"0.12.0", "cluster of the app", func(t *testing.T, maker release) madeState { return makeAppClusterState(t, maker) }},
}

// wantShapesKept checks that a release created all its expected files, and that the current build writes those of the
// latest release with the same structure.
func wantShapesKept(t *testing.T, r releases.Release, released, present []fileShapes) {
	t.Helper()
	var have []string
	for i := range released {
		if released[i] == nil { // a subtest failed or was filtered out
			return
		}
		have = slices.AppendSeq(have, maps.Keys(released[i]))
		if present[i] == nil {
			continue
		}
		for file, shape := range released[i] {
			shape = withoutRetiredKeys(file, shape)
			if now := withoutOptionalKeys(r, file, present[i][file], shape); !slices.Equal(now, shape) {
				t.Errorf("%s has gained %q and lost %q since %s; put new facts into a new file", file, notIn(shape, now), notIn(now, shape), r.Version)
			}
		}
	}
	slices.Sort(have)
	have = slices.DeleteFunc(slices.Compact(have), isSecondCopy)
	if want := slices.Sorted(slices.Values(r.Files())); !slices.Equal(have, want) {
		t.Errorf("%s made the files %v, want %v", r.Version, have, want)
	}
}

// optionalKeys lists the keys that were added to released files. Older releases ignore them, and each key's absence
// gives their behaviour. See docs/development/protocols.md, "Stored state".
var optionalKeys = []struct {
	addedAfter string // the last release without the keys
	file       string
	keys       []string
}{
	{"0.12.0", "opened-holds.json", []string{"writer"}},
	{"0.12.0", "removal-progress.json", []string{"unrotated[]"}},
}

// retiredKeys lists the top-level keys of released files that the current build no longer writes. The latest release works
// without them.
var retiredKeys = map[string][]string{"removal-progress.json": {"keys"}}

// withoutRetiredKeys returns the released shape of a file without its retiredKeys.
func withoutRetiredKeys(file string, released []string) []string {
	return slices.DeleteFunc(slices.Clone(released), func(item string) bool {
		path, _, _ := strings.Cut(item, " ")
		top, _, _ := strings.Cut(strings.TrimPrefix(path, "."), ".")
		return slices.Contains(retiredKeys[file], top)
	})
}

// withoutOptionalKeys returns the present shape of a file, without the optional keys that were added after r and that
// its released shape lacks.
func withoutOptionalKeys(r releases.Release, file string, present, released []string) []string {
	var later []string
	for _, added := range optionalKeys {
		if added.file == file && (releases.Release{Version: added.addedAfter}).IsAtLeast(r.Version) {
			later = append(later, added.keys...)
		}
	}

	return slices.DeleteFunc(slices.Clone(present), func(item string) bool {
		path, _, _ := strings.Cut(item, " ")
		isOptional := slices.ContainsFunc(strings.Split(path, "."), func(key string) bool { return slices.Contains(later, key) })
		return isOptional && !slices.Contains(released, item)
	})
}

// notIn returns the items of all that are not in other.
func notIn(other, all []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(item string) bool { return slices.Contains(other, item) })
}

// release is a named serialspan binary: a released version or the current build.
type release struct {
	name, program string
	// isFirst marks releases.First, which lacks publish, accept, UNIX sockets and ESPHome, and does not store device
	// names.
	isFirst bool
}

// isAtLeast reports whether the program has the features of a version.
func (r release) isAtLeast(version string) bool {
	return r.name == "this tree" || releases.Release{Version: r.name}.IsAtLeast(version)
}

// returning returns the release that opens r's state once other has run on it. That is r itself, unless r is too old to
// go back to.
func (r release) returning(other release) release {
	if r.isAtLeast(releases.Newest().Version) {
		return r
	}
	return other
}

// readers returns the releases that open r's state, one after the other.
func (r release) readers(other release) []release { return []release{other, r.returning(other)} }

// stateFixture is the fixture for the stored state of the host "home". maker is the release that writes the state.
type stateFixture struct {
	t       *testing.T
	network *lab.Network
	dir     string
	maker   release
	ttys    []*lab.TTY // sorted by path: two that home publishes by command, home's lock, shed's lock and shed's meter
	offered []string   // esphome.devices
	made    storedFacts
	of020   *state020 // nil for releases before 0.2.0
}

// makeState uses maker to create state with the features of the given release, and stops all agents.
func makeState(t *testing.T, maker release, features releases.Release) *stateFixture {
	h := &stateFixture{t: t, network: lab.NewNetwork(t, "home", "shed", "gone"), dir: t.TempDir(), maker: maker, offered: []string{"meter", "lock@home"}}
	for range 5 {
		h.ttys = append(h.ttys, lab.NewTTY(t))
	}
	slices.SortFunc(h.ttys, func(a, b *lab.TTY) int { return strings.Compare(a.Path, b.Path) })

	secret, err := os.ReadFile(lab.NewSecretBy(t, maker.program))
	if err != nil {
		t.Fatal(err)
	}
	for _, node := range []string{"home", "shed", "gone"} {
		h.write(node+".secret", secret)
	}
	h.write("profiles/own.yaml", []byte(`profiles:
  - {name: own, title: Own meter, kind: serial, match: [{vid: "1234"}], line: 19200n81, hold: 20s, max_stale: 5s, sources: [its manual]}
`))
	if features.IsAtLeast("0.2.0") {
		h.of020 = newState020(h)
	}

	home, shed, gone := h.startHome(maker), h.startOther(maker, "shed"), h.startOther(maker, "gone")
	wait.For(t, "three members", func() error {
		var status struct{ Members int }
		err := askJSON(home, &status, "status")
		if err == nil && status.Members != 3 {
			err = fmt.Errorf("there are %d", status.Members)
		}
		return err
	})

	gone.Stop()
	remove := []string{"nodes", "remove", "gone"}
	if !maker.isFirst {
		remove = append(remove, "--yes")
	}
	if maker.isAtLeast("0.12.0") { // earlier releases rotate only on request
		remove = append(remove, "--keep-secret")
	}
	home.MustRun(remove...)

	rotate := []string{"secret", "rotate", "--drop-old"} // only the keys file records that key 1 is revoked
	if maker.isAtLeast("0.4.0") {
		rotate = append(rotate, "--force") // needed because shed has not applied the removal
	}
	home.MustRun(rotate...)
	h.waitResolves(home, "meter@shed")

	attach := [][]string{
		{"meter", "--pty", h.path("plain"), "--mode", "0600"},
		{"meter@shed", "--pty", h.path("it's shared"), "--mode", "0640", "--group", "20", "--line", "4800e71"},
		{"meter", "--tcp", "127.0.0.1:0"},
		{"zone=shed,kind=modem", "--rfc2217", "0.0.0.0:4000", "--expose", "--line", "2400n82"},
	}
	if maker.isFirst {
		attach[0] = attach[0][:3] // 0600 is that release's default mode
	} else {
		attach = append(attach, []string{"lock", "--unix", h.path("socket"), "--mode", "0606", "--busy", "refuse", "--assist", "zwave"})
		// Without names.json, the first path would get the name without a number.
		home.MustRun("publish", h.ttys[1].Path, "--kind", "board", "--line", "57600n81")
		home.MustRun("publish", h.ttys[0].Path, "--kind", "board")
		h.waitResolves(home, "lock@shed")
		home.MustRun("accept", "lock@shed") // name the host, because "home" also has a device called "lock"
	}
	for _, args := range attach {
		home.MustRun(append([]string{"attach"}, args...)...)
	}
	attached, more := len(attach), map[string]string{}
	if h.of020 != nil {
		attached, more = attached+h.of020.make(home), h.of020.wanted()
	}

	wait.For(t, "all state of "+maker.name, func() (err error) {
		if h.made, err = h.facts(home); err == nil {
			err = h.made.complete(maker, attached, more)
		}
		return err
	})

	home.Stop()
	shed.Stop()
	if h.of020 != nil {
		h.of020.finish()
	}
	slices.Reverse(h.offered) // without esphome.json, the ports would follow this order
	return h
}

// wantOpenedBy checks that the other release can load the state, and that it still opens afterwards.
func (h *stateFixture) wantOpenedBy(other release) {
	h.t.Helper()
	h.wantWhole(other)
	h.wantWhole(h.maker.returning(other))
	if h.of020 != nil {
		h.of020.wantRecovery(other)
	}
}

// wantWhole starts a release on the stored state, and checks that it reports the same facts as the release that
// wrote it.
func (h *stateFixture) wantWhole(r release) {
	h.t.Helper()
	home := h.startHome(r)
	// Check before starting shed, so that lost state cannot be relearned from another member.
	h.wantFacts(r, home, func(subject string) bool { return subject != "name lock" && !strings.HasPrefix(subject, "esphome ") })
	if h.of020 != nil {
		h.of020.wantRuleSpeed(r)
	}

	shed := h.startOther(r, "shed")
	h.wantFacts(r, home, func(string) bool { return true })
	if h.of020 != nil {
		h.of020.wantOptions(r, home)
		h.of020.waitUnused(home, shed)
	}
	h.wantBytes(home, shed)

	status, err := home.Client().Status(h.t.Context())
	if err != nil {
		h.t.Fatal(err)
	}
	for _, problem := range status.Problems {
		if regexp.MustCompile(`^(state|identity|attachment)|another board`).MatchString(problem) && !strings.Contains(problem, noUSBModule) {
			h.t.Errorf("%s on the state of %s reports an unexpected problem: %s", r.name, h.maker.name, problem)
		}
	}

	home.Stop()
	shed.Stop()
}

func (h *stateFixture) wantFacts(r release, home *lab.Agent, counts func(subject string) bool) {
	h.t.Helper()
	wait.For(h.t, fmt.Sprintf("%s to show the state of %s", r.name, h.maker.name), func() error {
		have, err := h.facts(home)
		if err != nil {
			return err
		}
		var wrong string
		for _, subject := range slices.Sorted(maps.Keys(h.made)) {
			if counts(subject) && have[subject] != h.made[subject] {
				wrong += fmt.Sprintf("\n%s: have %q, want %q", subject, have[subject], h.made[subject])
			}
		}
		if wrong != "" {
			return fmt.Errorf("the state differs:%s", wrong)
		}
		return nil
	})
}

// wantBytes sends data through the attachment that has its own line settings, and checks that they apply.
func (h *stateFixture) wantBytes(home, shed *lab.Agent) {
	h.t.Helper()
	h.waitResolves(home, "meter@shed")
	app := lab.OpenTTY(h.t, h.path("it's shared"))
	defer app.Close()
	home.WaitAttachment(h.path("it's shared"), client.AttachmentConnected)
	lab.Exchange(h.t, app, h.ttys[4], 1<<10)
	// The device is a PTY, which keeps only the speed.
	if s := observe.SessionOf(h.t, shed.Client(), "meter"); !strings.HasPrefix(s.Line, "4800") {
		h.t.Errorf("the meter runs at %s, want the 4800 of its attachment", s.Line)
	}
}

// attachmentRows returns the stored attachments of both files, sorted.
func (h *stateFixture) attachmentRows() (rows []string) {
	h.t.Helper()
	var older []map[string]any
	var newer struct{ Attachments []map[string]any }
	for name, content := range map[string]any{"attachments.json": &older, "attachments-v2.json": &newer} {
		text, err := os.ReadFile(h.path("home/" + name))
		if err == nil {
			err = json.Unmarshal(text, content)
		}
		if err != nil && !os.IsNotExist(err) {
			h.t.Fatalf("read %s: %v", name, err)
		}
	}

	for _, row := range slices.Concat(older, newer.Attachments) {
		rows = append(rows, fmt.Sprint(row))
	}
	slices.Sort(rows)
	return rows
}
