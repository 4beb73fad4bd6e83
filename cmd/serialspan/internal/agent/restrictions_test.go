package agent_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

// wantOpen waits until opening the agent's only device succeeds or, if want is false, is refused.
func (f *loopbackFixture) wantOpen(what string, want bool) {
	f.t.Helper()
	wait.Until(f.t, what, func() bool {
		names := f.deviceNames()
		if len(names) != 1 {
			return false
		}
		port, err := f.ctl.OpenPort(f.t.Context(), names[0], client.PortOptions{})
		if err == nil {
			port.Close()
		}
		return want && err == nil || !want && errors.Is(err, client.Refused)
	})
}

// A restricted stick stays restricted when it reappears under a different tty, even if state files are damaged.
// The rule that the status suggests restores its name.
func TestRestrictionOverRestarts(t *testing.T) {
	stick := profile.Candidate{Path: tty(t), Hardware: registry.Hardware{VID: "0658", PID: "0200", Serial: "L0CK77", Port: "1-1"}}
	const head = base + "http: {listen: 'off'}\ndevices:\n  rules:\n  "
	f := newLoopbackFixture(t, head+fmt.Sprintf("- {match: {path: %s}, name: lock, allow: [%s]}\n", stick.Path, identity.NodeID{9}))
	f.ttys, f.exists = []profile.Candidate{stick}, func(string) bool { return false }
	f.start()
	f.wantOpen("this node is refused", false)
	f.stop()

	f.ttys[0].Path = tty(t)
	for _, damage := range []func(){
		func() {},
		func() { f.putState("restrictions.json", "{") },
		func() { f.putState("restrictions.json", "{"); f.putState("restrictions.json.copy", "") },
		func() { _ = os.Remove(f.statePath("restrictions.json.broken")) },
	} {
		f.stop()
		damage()
		f.start()
		wait.Until(t, "status names the stick", f.showsProblem("devices.rules[0] restricted this stick, but no longer matches it"))
		f.wantOpen("this node is still refused", false)
	}
	if also := f.problem("match.path"); also != "" {
		t.Errorf("the same cause gives a second problem: %s", also)
	}

	_, rule, _ := strings.Cut(f.problem("restricted this stick"), "put this rule first: ")
	f.write(head + rule + "\n")
	wait.Until(t, "the stick has its name", func() bool { return slices.Equal(f.deviceNames(), []string{"lock"}) && f.problem("rules[") == "" })
	f.wantOpen("the printed rule refuses this node too", false)
}

func TestAllowListBecomesEmpty(t *testing.T) {
	head := base + "http: {listen: 'off'}\ndevices:\n  rules:\n  - name: lock\n    match: {path: " + tty(t) + "}\n"
	f := newLoopbackFixture(t, head+"    allow: []\n")
	f.start()
	f.wantOpen("a list that was always empty", true)
	if s := f.Status(); len(s.Problems) > 0 || len(s.Notes) != 1 || s.Notes[0].Code != "note-empty-allow" {
		t.Errorf("got the problems %q and notes %+v, want only note-empty-allow", s.Problems, s.Notes)
	}

	f.write(head + "    allow: [all]\ncluster: {nodes: {all: " + identity.NodeID{9}.String() + "}}\n")
	f.wantOpen("all is the name of another node", false)
	// wantOpen briefly opens the device. If the configuration reloads at that moment, the agent hangs up the port and
	// adds a note to the status. Ignore that note.
	notes := slices.DeleteFunc(f.Status().Notes, func(n client.Problem) bool { return n.Code == "note-recent-events" })
	if len(notes) != 1 || notes[0].Code != "note-alias-is-word" {
		t.Errorf("the notes are %+v, want only note-alias-is-word", notes)
	}

	f.write(head + "    allow:\n")
	wait.Until(t, "status says that it is closed", f.showsProblem(`devices.rules[0].allow: the list has become empty, so nobody may open "lock"`))
	f.stop()
	f.start()
	f.wantOpen("it is closed after a restart", false)

	const secret = "M4rkEdS3cret+Qz7Wx9"
	f.write(head + "esphome:\n  key:" + secret + "\n")
	wait.Until(t, "status names the mistake", f.showsProblem("esphome: expected a mapping"))
	f.wantOpen("a wrong file opens nothing", false)
	if all := fmt.Sprint(f.Status(), f.Events(0), f.log); strings.Contains(all, secret[:10]) {
		t.Errorf("the secret shows in %s", all)
	}

	f.write(head)
	f.wantOpen("the key is deleted", true)
}

// After a reboot, the tty path in an "allow: all" rule points to a different stick. That stick must stay locked
// until the rule uses the match that the status suggests.
func TestSwappedTTYStaysLocked(t *testing.T) {
	const text = base + "http: {listen: 'off'}\ndevices: {default_allow: none, rules: [{match: %s, allow: all}]}\n"
	first, second := tty(t), tty(t)
	cable, lock := registry.Hardware{VID: "ffff", PID: "0001", Port: "1-1"}, registry.Hardware{VID: "ffff", PID: "0002", Serial: "L0CK77", Port: "1-2"}
	f := newLoopbackFixture(t, fmt.Sprintf(text, "{path: "+first+"}"))
	f.ttys = []profile.Candidate{{Path: first, Hardware: cable}, {Path: second, Hardware: lock}}
	f.start()
	f.wantOpen("the cable is open", true)

	for _, damaged := range [][]string{nil, nil, {"tty-rules.json"}, {"tty-rules.json", "tty-rules.json.copy"}, nil} {
		f.stop()
		for _, name := range damaged {
			f.putState(name, "{")
		}
		f.ttys[0].Path, f.ttys[1].Path = second, first
		f.start()
		f.wantOpen("the lock is closed", false)
	}

	advice := f.problem("has pointed to different sticks")
	f.write(fmt.Sprintf(text, advice[strings.LastIndex(advice, "{"):strings.LastIndex(advice, "}")+1]))
	f.wantOpen("the printed match opens the lock", true)
}
