package tests

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestPromiseStoredData has the real program of each release make all the state that it
// supports. This tree's program opens that state whole. The newest release opens what this
// tree's program leaves, and its files keep their shape.
func TestPromiseStoredData(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	first := release{name: "f90d25b", program: lab.ProgramOf(t, firstRelease), isFirst: true}
	newest := release{name: "0.1.0", program: lab.ProgramOf(t, newestRelease)}
	today := release{name: "this tree", program: lab.Program(t)}

	var released, present map[string][]string // shapes of files
	t.Run("made by", func(t *testing.T) {
		t.Run(first.name, func(t *testing.T) {
			t.Parallel()
			h := makeState(t, first)
			stored := h.readState("attachments.json")
			h.wantWhole(today)
			h.wantWhole(newest)
			h.wantCommandsForDropped(stored, newest, today)
		})
		t.Run(newest.name, func(t *testing.T) {
			t.Parallel()
			h := makeState(t, newest)
			released = h.shapes()
			h.wantWhole(today)
			h.wantWhole(newest)
		})
		t.Run(today.name, func(t *testing.T) {
			t.Parallel()
			h := makeState(t, today)
			present = h.shapes()
			h.wantWhole(newest)
			h.wantWhole(today)
			h.wantRestrictionsKept(newest, today)
			h.wantNothingRevived(newest, today)
		})
	})
	if released == nil || present == nil {
		return // a subtest has failed, or was not chosen
	}
	want := []string{"attachments.json", "epoch", "esphome.json", "identity", "keys", "lock", "members", "names.json", "opened.json", "published.json", "removed"}
	if have := slices.Sorted(maps.Keys(released)); !slices.Equal(have, want) {
		t.Errorf("%s made the files %v, want %v", newest.name, have, want)
	}
	for file, shape := range released {
		if !slices.Equal(present[file], shape) {
			t.Errorf("%s has gained %q and lost %q since %s; put new facts into a new file", file, notIn(shape, present[file]), notIn(present[file], shape), newest.name)
		}
	}
}

// notIn returns the items of all that are not in other.
func notIn(other, all []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(item string) bool { return slices.Contains(other, item) })
}

// release is a program that stores state.
type release struct {
	name, program string
	// isFirst: it has no publish, accept, UNIX sockets and ESPHome, and forgets the names of sticks.
	isFirst bool
}

// storingHome is the machine whose state is tested, and its neighbour shed.
type storingHome struct {
	t       *testing.T
	network *lab.Network
	dir     string
	maker   release
	ttys    []*lab.TTY // by path: two that home publishes by command, home's lock, shed's lock and meter
	offered []string   // esphome.devices
	made    storedFacts
}

// storedFacts is what an agent shows of its state, by subject.
type storedFacts map[string]string

// makeState has a release make its state, and stops all agents.
func makeState(t *testing.T, maker release) *storingHome {
	h := &storingHome{t: t, network: lab.NewNetwork(t, "home", "shed", "gone"), dir: t.TempDir(), maker: maker, offered: []string{"meter", "lock@home"}}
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

	home, shed, gone := h.startHome(maker), h.startOther(maker, "shed"), h.startOther(maker, "gone")
	lab.WaitFor(t, "three members", stateTime, func() error {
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
	home.MustRun(remove...)
	home.MustRun("secret", "rotate", "--drop-old") // only the file of keys knows that key 1 is refused
	h.waitResolves(home, "meter@shed")

	attach := [][]string{
		{"meter", "--pty", h.path("plain"), "--mode", "0600"},
		{"meter@shed", "--pty", h.path("it's shared"), "--mode", "0640", "--group", "20", "--line", "4800e71"},
		{"meter", "--tcp", "127.0.0.1:0"},
		{"zone=shed,kind=modem", "--rfc2217", "0.0.0.0:4000", "--expose", "--line", "2400n82"},
	}
	if maker.isFirst {
		attach[0] = attach[0][:3] // 0600 is its default
	} else {
		attach = append(attach, []string{"lock", "--unix", h.path("socket"), "--mode", "0606", "--busy", "refuse", "--assist", "zwave"})
		// Without names.json, the first path would get the name without a number.
		home.MustRun("publish", h.ttys[1].Path, "--kind", "board", "--line", "57600n81")
		home.MustRun("publish", h.ttys[0].Path, "--kind", "board")
		h.waitResolves(home, "lock@shed")
		home.MustRun("accept", "lock@shed") // home has a lock too
	}
	for _, args := range attach {
		home.MustRun(append([]string{"attach"}, args...)...)
	}
	lab.WaitFor(t, "all state of "+maker.name, stateTime, func() (err error) {
		if h.made, err = h.facts(home); err == nil {
			err = h.made.complete(maker, len(attach))
		}
		return err
	})
	home.Stop()
	shed.Stop()
	slices.Reverse(h.offered) // without esphome.json, the ports would follow this order
	return h
}

// stateTime is how long an agent may take to show its state.
const stateTime = 30 * time.Second

// complete returns an error unless the facts have all that makeState has asked for.
func (f storedFacts) complete(maker release, attached int) error {
	want := map[string]string{"secret key": "2, accepts 2", "node gone": "removed", "node shed": "member", "device lock@home": "19200n81"}
	if !maker.isFirst {
		maps.Copy(want, map[string]string{
			"device home-board@home": "57600n81", "device home-board-2@home": "115200n81", "name lock": "shed",
			"esphome meter": "port 6060", "esphome lock@home": "port 6061", "esphome key": "=",
		})
	}
	for subject, part := range want {
		if !strings.Contains(f[subject], part) {
			return fmt.Errorf("%s is %q, want %q in it", subject, f[subject], part)
		}
	}
	for subject := range f {
		if strings.HasPrefix(subject, "attachment ") {
			attached--
		}
	}
	if attached != -1 { // one is in the configuration
		return fmt.Errorf("attachments are missing in %v", f)
	}
	return nil
}

// wantWhole starts a release on the state, and compares what it shows with what the maker showed.
func (h *storingHome) wantWhole(r release) {
	h.t.Helper()
	home := h.startHome(r)
	// While home is alone, no member can make up for what it has lost.
	h.wantFacts(r, home, func(subject string) bool { return subject != "name lock" && !strings.HasPrefix(subject, "esphome ") })
	shed := h.startOther(r, "shed")
	h.wantFacts(r, home, func(string) bool { return true })
	h.wantBytes(home, shed)
	status, err := home.Client().Status(h.t.Context())
	if err != nil {
		h.t.Fatal(err)
	}
	for _, problem := range status.Problems {
		if strings.HasPrefix(problem, "state") || strings.HasPrefix(problem, "identity") || strings.HasPrefix(problem, "attachment") {
			h.t.Errorf("%s on the state of %s: %s", r.name, h.maker.name, problem)
		}
	}
	home.Stop()
	shed.Stop()
}

func (h *storingHome) wantFacts(r release, home *lab.Agent, counts func(subject string) bool) {
	h.t.Helper()
	lab.WaitFor(h.t, fmt.Sprintf("%s to show the state of %s", r.name, h.maker.name), stateTime, func() error {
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
			return fmt.Errorf("%s", wrong)
		}
		return nil
	})
}

// wantBytes uses the attachment that has line settings of its own.
func (h *storingHome) wantBytes(home, shed *lab.Agent) {
	h.t.Helper()
	h.waitResolves(home, "meter@shed")
	app := lab.OpenTTY(h.t, h.path("it's shared"))
	defer app.Close()
	home.WaitAttachment(h.path("it's shared"), client.AttachmentConnected, stateTime)
	lab.Exchange(h.t, app, h.ttys[4], 1<<10)
	// The device is a PTY, which keeps only the speed.
	if s := sessionOf(h.t, shed.Client(), "meter"); !strings.HasPrefix(s.Line, "4800") {
		h.t.Errorf("the meter runs at %s, want the 4800 of its attachment", s.Line)
	}
}

// wantCommandsForDropped lets 0.1.0 set the attachments of the first release aside. Then this
// tree's program makes none of them, and the commands in its status bring all of them back.
func (h *storingHome) wantCommandsForDropped(stored []byte, newest, today release) {
	h.t.Helper()
	migrated := h.attachmentRows()
	h.write("home/attachments.json", stored)
	h.startHome(newest).Stop()
	home := h.startHome(today)
	if all, err := home.Client().Attachments(h.t.Context()); err != nil || len(all) != 1 {
		h.t.Fatalf("want only the attachment of the configuration, have %+v, %v", all, err)
	}
	commands := regexp.MustCompile(`(?m)run: serialspan (attach .*)$`).FindAllStringSubmatch(home.MustRun("status"), -1)
	for _, command := range commands {
		line := fmt.Sprintf(`"$0" %s --socket "$1"`, command[1])
		if out, err := home.Host().Command(h.t.Context(), "sh", "-c", line, home.Program, home.Socket()).CombinedOutput(); err != nil {
			h.t.Errorf("%s: %v: %s", command[1], err, out)
		}
	}
	h.wantFacts(today, home, func(subject string) bool { return strings.HasPrefix(subject, "attachment ") })
	if have := h.attachmentRows(); !reflect.DeepEqual(have, migrated) {
		h.t.Errorf("the commands made %v, want %v", have, migrated)
	}
	if out := home.MustRun("status"); strings.Contains(out, "dropped") {
		h.t.Errorf("all attachments are back, but status says:\n%s", out)
	}
}

// wantRestrictionsKept makes an attachment with keys that 0.1.0 lacks. 0.1.0 must not start it
// without them, and must leave it for this tree's program.
func (h *storingHome) wantRestrictionsKept(newest, today release) {
	h.t.Helper()
	const where = "127.0.0.1:4001"
	home := h.startHome(today)
	home.MustRun("attach", "meter", "--tcp", where, "--read-only", "--from", "127.0.0.9")
	home.Stop()
	home = h.startHome(newest)
	if out := home.MustRun("attachments"); strings.Contains(out, where) {
		h.t.Errorf("%s has started it:\n%s", newest.name, out)
	}
	home.Stop()
	home = h.startHome(today)
	if out := home.MustRun("attachments"); !regexp.MustCompile(where + ` .* read-only`).MatchString(out) {
		h.t.Errorf("it is not back:\n%s", out)
	}
	home.Stop()
}

// wantNothingRevived has 0.1.0 remove the attachment that is open to the network. Then the file is
// damaged. Its second copy still has that attachment, so this tree's program must not use it.
func (h *storingHome) wantNothingRevived(newest, today release) {
	h.t.Helper()
	home := h.startHome(newest)
	home.MustRun("detach", "[::]:4000")
	home.Stop()
	h.write("home/attachments.json", make([]byte, 100))
	home = h.startHome(today)
	waitProblem(h.t, home, "state file attachments.json: it was damaged and had no usable second copy")
	if out := home.MustRun("attachments"); strings.Contains(out, ":4000") {
		h.t.Errorf("the removed attachment is back:\n%s", out)
	}
}

// attachmentRows returns the options in attachments.json that facts do not have.
func (h *storingHome) attachmentRows() (rows []struct {
	Device, Line string
	Expose       bool
}) {
	h.t.Helper()
	if err := json.Unmarshal(h.readState("attachments.json"), &rows); err != nil {
		h.t.Fatal(err)
	}
	return rows
}

// facts asks an agent by the commands of its own release.
func (h *storingHome) facts(home *lab.Agent) (storedFacts, error) {
	var status struct {
		ID, Cluster string
		Key         struct{ Number, Oldest int }
	}
	var lists struct {
		Nodes   []struct{ Name, ID, State string }
		Devices []struct {
			Name, Node, Kind, Line, Profile string
			Labels                          map[string]string
			Hardware                        struct{ Path string }
		}
		Attachments []struct{ Device, Kind, Where, Origin, State, Error string }
	}
	for command, into := range map[string]any{"status": &status, "nodes": &lists, "devices": &lists, "attachments": &lists} {
		if err := askJSON(home, into, command); err != nil {
			return nil, err
		}
	}
	f := storedFacts{
		"identity": status.ID, "secret": status.Cluster, "secret key": fmt.Sprintf("%d, accepts %d", status.Key.Number, status.Key.Oldest),
	}
	for _, n := range lists.Nodes {
		if n.State != "removed" {
			n.State = "member"
		}
		f["node "+n.Name] = n.ID + " " + n.State
	}
	for _, d := range lists.Devices {
		if d.Node == "home" {
			f["device "+d.Name+"@home"] = fmt.Sprintf("%+v", d)
		}
	}
	for _, a := range lists.Attachments {
		a.Where = strings.Replace(a.Where, "0.0.0.0:", "[::]:", 1) // the releases bind 0.0.0.0 for IPv6 too, and show that
		fact := fmt.Sprintf("%s %s by %s", a.Device, a.Kind, a.Origin)
		if a.State == "failed" {
			return nil, fmt.Errorf("attachment %s: %s", a.Where, a.Error)
		}
		if filepath.IsAbs(a.Where) {
			info, err := os.Stat(a.Where)
			if err != nil {
				return nil, err
			}
			fact += fmt.Sprintf(", %v, owner %d", info.Mode(), info.Sys().(*syscall.Stat_t).Uid)
			if info.Mode()&0o070 != 0 {
				fact += fmt.Sprintf(", group %d", info.Sys().(*syscall.Stat_t).Gid)
			}
		}
		f["attachment "+a.Where] = fact
	}
	if h.maker.isFirst {
		return f, nil
	}
	var resolved struct{ Device struct{ Node string } }
	if err := askJSON(home, &resolved, "resolve", "lock"); err != nil {
		resolved.Device.Node = err.Error()
	}
	f["name lock"] = resolved.Device.Node
	offers, err := home.Client().ESPHome(h.t.Context())
	f["esphome key"] = offers.Key
	for _, d := range offers.Devices {
		f["esphome "+d.Device] = fmt.Sprintf("%s, port %d, MAC %s, host %s", d.State, d.Port, d.MAC, d.Host)
	}
	return f, err
}

func askJSON(a *lab.Agent, answer any, args ...string) error {
	out, err := a.Run(append(args, "--json")...)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(out), answer)
}

func (h *storingHome) waitResolves(a *lab.Agent, name string) {
	h.t.Helper()
	lab.WaitFor(h.t, name+" on "+a.Name, stateTime, func() error { _, err := a.Run("resolve", name); return err })
}
