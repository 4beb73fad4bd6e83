package agent_test

import (
	"os"
	"testing"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	closedByDefault = "devices: {default_allow: none}\n"
	closedByRule    = "devices: {rules: [{match: {vid: '0658'}, allow: none}]}\n"
)

// startWithZWave starts an agent with a Z-Wave stick. The essential settings come from the environment, so that it
// can also start with an empty configuration file.
func startWithZWave(t *testing.T, text string) *loopbackFixture {
	f := newLoopbackFixture(t, text)
	for key, value := range map[string]string{
		"NODE_STATE_DIR": "$DIR/var", "CONTROL_SOCKET": "$DIR/s", "MESH_LISTEN": "127.0.0.1:0", "MESH_LAN": "false", "HTTP_LISTEN": "off",
	} {
		t.Setenv("SERIALSPAN_"+key, f.expand(value))
	}
	f.ttys = []profile.Candidate{{Path: tty(t), Hardware: registry.Hardware{VID: "0658", PID: "0200", Port: "1-1"}}}
	f.start()
	return f
}

// restartEmpty restarts the agent with an empty file, and checks whether that locks the stick.
func (f *loopbackFixture) restartEmpty(wantLocked bool) {
	f.t.Helper()
	f.stop()
	f.write("")
	config, err := configs.Load(f.expand("$DIR/serialspan.yaml"))
	if err != nil || settings.WouldLock(config, owner.HadRestrictingRule(config.Node.StateDir)) != wantLocked {
		f.t.Fatalf("WouldLock does not predict %v: %v", wantLocked, err)
	}
	f.start()
	if p := f.problem("the file is empty", "nobody may open"); (p != "") != wantLocked {
		f.t.Fatalf("problem %q, want locked: %v", p, wantLocked)
	}
	f.wantOpen("access after a start with an empty file", !wantLocked)
}

func TestEmptiedConfiguration(t *testing.T) {
	for name, text := range map[string]string{"default_allow": closedByDefault, "allow": closedByRule} {
		t.Run(name, func(t *testing.T) {
			f := startWithZWave(t, text)
			f.write("\n# rendered\n")
			wait.Until(t, "status names the empty file", f.showsProblem("$DIR/serialspan.yaml: the file is empty", "stays in use"))
			f.wantOpen("the last configuration still refuses", false)
			f.restartEmpty(true)
			f.restartEmpty(true)

			f.write("typo: 1\n")
			wait.Until(t, "status names the mistake", f.showsProblem("typo"))
			f.write("")
			wait.Until(t, "the empty file is read again", func() bool { return f.problem("typo") == "" })
			f.wantOpen("a reload keeps the lock", false)

			f.write("{}\n")
			f.wantOpen("{} is deliberate", true)
			if p := f.problem("the file is empty"); p != "" {
				t.Errorf("problem remains after writing {}: %s", p)
			}
			f.restartEmpty(false)
			f.write(text)
			f.wantOpen("a reload restricts the stick", false)
			f.restartEmpty(true)
		})
	}
}

func TestStartWithEmptyConfiguration(t *testing.T) {
	must := func(f *loopbackFixture, err error) {
		if err != nil {
			f.t.Fatal(err)
		}
	}
	nothing := func(*loopbackFixture) {}
	as040 := func(f *loopbackFixture) { must(f, os.RemoveAll(f.expand("$DIR/var/access.json"))) }
	damage := func(f *loopbackFixture) {
		must(f, os.WriteFile(f.expand("$DIR/var/access.json"), []byte("{"), 0o600))
		must(f, os.Remove(f.expand("$DIR/var/access.json.copy")))
	}
	moveBeside := func(f *loopbackFixture) { must(f, os.Rename(f.expand("$DIR/var"), f.expand("$DIR/state"))) }

	const openRules = "[{match: {vid: '0658'}, allow: all}]"
	for name, row := range map[string]struct {
		before   string
		change   func(*loopbackFixture)
		isLocked bool
	}{
		"always empty":              {"", nothing, false},
		"allow all":                 {"devices: {default_allow: all, rules: " + openRules + "}", nothing, false},
		"allowlist":                 {"cluster: {admission: allowlist, allow: [" + identity.NodeID{9}.String() + "]}", nothing, true},
		"state of 0.4.0":            {closedByRule, as040, true},
		"damaged state":             {closedByDefault, damage, true},
		"a rule in the environment": {closedByDefault, func(f *loopbackFixture) { f.t.Setenv("SERIALSPAN_DEVICES_RULES", openRules) }, true},
		"state beside the file":     {closedByDefault, moveBeside, true},
		"damaged state beside it":   {closedByDefault, func(f *loopbackFixture) { damage(f); moveBeside(f) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := startWithZWave(t, row.before)
			wait.Until(t, "the stick is published", func() bool { return len(f.deviceNames()) == 1 })
			f.stop()
			row.change(f)
			f.restartEmpty(row.isLocked)
			f.restartEmpty(row.isLocked)
		})
	}
}

func TestLockedStartKeepsHistory(t *testing.T) {
	const text = "devices: {rules: [{match: {vid: '0658'}, name: lock, allow: none, history: 64kB, keep_history: true}]}\n"
	f := startWithZWave(t, text)
	f.wantOpen("the stick is published", false)
	f.stop()
	const content = "stored bytes"
	if err := os.WriteFile(f.expand("$DIR/var/history/lock.history"), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}

	var path string
	for range 2 {
		f.restartEmpty(true)
		path = f.expand("$DIR/var/history/" + f.deviceNames()[0] + ".history") // the file is renamed when the stick reverts to its default name
		if have, err := os.ReadFile(path); string(have) != content {
			t.Fatalf("read the stored history: got %q, %v; want %q", have, err, content)
		}
	}

	f.write("{}\n")
	wait.Until(t, "{} deletes the history", func() bool { _, err := os.Stat(path); return os.IsNotExist(err) })
}

// TestRestoredAllowlist checks that the devices stay locked while hosts outside the allowlist may still be members.
func TestRestoredAllowlist(t *testing.T) {
	text := "cluster: {admission: allowlist, allow: [" + identity.NodeID{9}.String() + "]}"
	f := startWithZWave(t, text)
	f.restartEmpty(true)
	f.write(text)
	wait.Until(t, "the file is read", f.showsProblem("cluster.admission"))
	if f.problem("nobody may open", "restart the agent") == "" {
		t.Fatal("status does not show the lock")
	}
	f.wantOpen("the lock stays", false)
	f.stop()
	f.start()
	f.wantOpen("a restart ends the lock", true)
}
