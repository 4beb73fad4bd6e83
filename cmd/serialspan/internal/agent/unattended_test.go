package agent_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/wait"
)

// restartWithoutFile restarts the agent with only its environment, and checks whether that locks the stick.
func (f *loopbackFixture) restartWithoutFile(wantLocked bool) {
	f.t.Helper()
	f.stop()
	f.write("")
	f.lacksFile = true
	f.start()
	if p := f.problem("started without this file", "SERIALSPAN_DEVICES_DEFAULT_ALLOW"); (p != "") != wantLocked {
		f.t.Fatalf("problem %q, want locked: %v", p, wantLocked)
	}
	f.wantOpen("access after a start without a file", !wantLocked)
}

func TestMissingConfiguration(t *testing.T) {
	const variable = "SERIALSPAN_DEVICES_DEFAULT_ALLOW"
	store := func(f *loopbackFixture, content string) {
		f.stop()
		for _, name := range []string{"access.json", "access.json.copy"} {
			if err := os.WriteFile(f.expand("$DIR/var/"+name), []byte(content), 0o600); err != nil {
				f.t.Fatal(err)
			}
		}
	}
	as060 := func(f *loopbackFixture) {
		store(f, `{"version": 1, "restricted": true}`)
		for _, name := range []string{"restricting-file.json", "restricting-file.json.copy"} {
			if err := os.Remove(f.expand("$DIR/var/" + name)); err != nil {
				f.t.Fatal(err)
			}
		}
	}
	nothing := func(*loopbackFixture) {}

	for name, row := range map[string]struct {
		before   string
		change   func(*loopbackFixture)
		isLocked bool
	}{
		"default_allow":         {closedByDefault, nothing, true},
		"allow":                 {closedByRule, nothing, true},
		"no restriction":        {"{}", nothing, false},
		"lifted restriction":    {closedByDefault, func(f *loopbackFixture) { f.write("{}"); f.wantOpen("{} is applied", true) }, false},
		"state of 0.6.0":        {closedByDefault, as060, false},
		"updated from 0.6.0":    {closedByDefault, func(f *loopbackFixture) { as060(f); f.start() }, true},
		"emptied under 0.6.0":   {closedByDefault, func(f *loopbackFixture) { as060(f); f.restartEmpty(true) }, true},
		"lifted under 0.6.0":    {closedByDefault, func(f *loopbackFixture) { store(f, `{"version": 1, "restricted": false}`) }, false},
		"damaged state":         {closedByDefault, func(f *loopbackFixture) { store(f, "{") }, true},
		"the variable":          {closedByDefault, func(f *loopbackFixture) { f.t.Setenv(variable, "all") }, false},
		"the variable is empty": {closedByDefault, func(f *loopbackFixture) { f.t.Setenv(variable, "") }, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := startWithZWave(t, row.before)
			row.change(f)
			f.restartWithoutFile(row.isLocked)
			if err := os.Unsetenv(variable); err != nil {
				t.Fatal(err)
			}
			f.restartWithoutFile(row.isLocked)
		})
	}
}

// Every rename is saved immediately, even when renames exceed the rate limit for background writes of names.json.
func TestRenameIsSaved(t *testing.T) {
	const rule = "devices: {rules: [{match: {vid: '0658'}, name: %s, history: 64kB, keep_history: true}]}"
	f := startWithZWave(t, "{}")
	isSaved := func(name string) bool {
		saved, _ := os.ReadFile(f.expand("$DIR/var/names.json"))
		return strings.Contains(string(saved), `"`+name+`"`)
	}

	for i := range 25 {
		name := fmt.Sprint("stick", i)
		if _, err := f.Publish(t.Context(), client.PublishRequest{Port: f.ttys[0].Path, Name: name}); err != nil || !isSaved(name) {
			t.Fatalf("Publish returned %v, and %s saved = %v; want nil and true", err, name, isSaved(name))
		}
	}

	f.write(fmt.Sprintf(rule, "one"))
	f.ReloadNow()
	if _, err := f.Unpublish(t.Context(), f.ttys[0].Path); err != nil || !isSaved("one") {
		t.Fatalf("Unpublish returned %v, and the rule's name saved = %v; want nil and true", err, isSaved("one"))
	}

	f.write(fmt.Sprintf(rule, "two"))
	wait.Until(t, "the rule renames the stick", func() bool { return strings.Join(f.deviceNames(), "") == "two" })
	if !isSaved("two") {
		t.Error("the history has a new name, which is not in names.json")
	}
}

func TestStatusWarnsOfNextStart(t *testing.T) {
	const warning = "the agent cannot start again"
	f := startWithZWave(t, "{}")
	path := f.expand("$DIR/cluster.secret")
	secret, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	for _, step := range []struct {
		what   string
		change func() error
		want   string // expected in the warning; empty if there must be none
	}{
		{"an open mode", func() error { return os.Chmod(path, 0o644) }, "chmod"},
		{"a private mode", func() error { return os.Chmod(path, 0o600) }, ""},
		{"an open identity", func() error { return os.Chmod(f.expand("$DIR/var/identity"), 0o644) }, "chmod"},
		{"a private identity", func() error { return os.Chmod(f.expand("$DIR/var/identity"), 0o600) }, ""},
		{"a damaged secret", func() error { return os.WriteFile(path, secret[:20], 0o600) }, "restore the file"},
		{"a missing secret", func() error { return os.Remove(path) }, "restore the file"},
		{"a secret in the environment", func() error {
			t.Setenv(configs.SecretVariable, string(secret))
			t.Setenv(configs.SecretFileVariable, path)
			return nil
		}, ""},
		{"an invalid file", func() error { f.write("typo: 1"); f.ReloadNow(); return nil }, ""},
		{"no copy of the last valid file", func() error {
			defer f.ReloadNow()
			copied := f.expand("$DIR/var/last-valid-config.json")
			wait.For(t, "a directory in place of the copy", func() error { // the agent may write it again between the two calls
				_ = os.Remove(copied) // MkdirAll fails if the file is still there
				return os.MkdirAll(copied+"/in-the-way", 0o700)
			})
			return nil
		}, "typo"},
	} {
		if err := step.change(); err != nil {
			t.Fatal(err)
		}
		if p := f.problem(warning); (p == "") != (step.want == "") || !strings.Contains(p, step.want) {
			t.Errorf("%s: the warning is %q, want %q", step.what, p, step.want)
		}
	}
}

func TestTimeOffline(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
		site := f.addSite(hostSpec{nat: meshtest.Cone})
		time.Sleep(10 * time.Minute)
		site.cutPower()
		const offline = 12 * time.Minute
		time.Sleep(offline)
		isRight := func(have client.Seconds) bool { return (time.Duration(have) - offline).Abs() <= time.Minute }
		if heard := hub.entryOf(site).Heard; heard == nil {
			t.Error("the hub does not know when the site was last online")
		} else if !isRight(*heard) {
			t.Errorf("the site was last online %v ago, want %v", time.Duration(*heard), offline)
		}
		if s := statusOf(hub.node); len(s.Problems) != 1 || !strings.Contains(s.Problems[0], "offline for 12m") {
			t.Errorf("the hub has the problems %q, want one that has lasted %v", s.Problems, offline)
		}
	})
}

func TestHubReportsOtherHub(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, first *fleetHost) {
		second := f.addServer(hostSpec{isHub: true})
		isReported := func() bool {
			all := problems(first.node)
			return len(all) == 1 && strings.Contains(all[0], "host "+second.name)
		}
		for _, fail := range []func(){second.cutPower, second.shutDown} {
			time.Sleep(30 * time.Second)
			f.awaitNoProblems(time.Minute)
			fail()
			f.await(time.Minute, "the problem", isReported)
			first.shutDown()
			first.powerOn()
			f.await(3*time.Minute, "the problem after a restart", isReported)
			second.powerOn()
		}
		f.awaitNoProblems(time.Minute)
	})
}
