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
	r := newLoopbackFixture(t, text)
	for key, value := range map[string]string{
		"NODE_STATE_DIR": "$DIR/var", "CONTROL_SOCKET": "$DIR/s", "MESH_LISTEN": "127.0.0.1:0", "MESH_LAN": "false", "HTTP_LISTEN": "off",
	} {
		t.Setenv("SERIALSPAN_"+key, r.expand(value))
	}
	r.ttys = []profile.Candidate{{Path: tty(t), Hardware: registry.Hardware{VID: "0658", PID: "0200", Port: "1-1"}}}
	r.start()
	return r
}

// restartEmpty restarts the agent with an empty file, and checks whether that locks the stick.
func (r *loopbackFixture) restartEmpty(wantLocked bool) {
	r.t.Helper()
	r.stop()
	r.write("")
	config, err := configs.Load(r.expand("$DIR/serialspan.yaml"))
	if err != nil || settings.WouldLock(config, owner.HadRestrictingRule(config.Node.StateDir)) != wantLocked {
		r.t.Fatalf("WouldLock does not predict %v: %v", wantLocked, err)
	}
	r.start()
	if p := r.problem("the file is empty", "nobody may open"); (p != "") != wantLocked {
		r.t.Fatalf("problem %q, want locked: %v", p, wantLocked)
	}
	r.wantOpen("access after a start with an empty file", !wantLocked)
}

func TestEmptiedConfiguration(t *testing.T) {
	for name, text := range map[string]string{"default_allow": closedByDefault, "allow": closedByRule} {
		t.Run(name, func(t *testing.T) {
			r := startWithZWave(t, text)
			r.write("\n# rendered\n")
			wait.Until(t, "status names the empty file", r.showsProblem("$DIR/serialspan.yaml: the file is empty", "stays in use"))
			r.wantOpen("the last configuration still refuses", false)
			r.restartEmpty(true)
			r.restartEmpty(true)

			r.write("typo: 1\n")
			wait.Until(t, "status names the mistake", r.showsProblem("typo"))
			r.write("")
			wait.Until(t, "the empty file is read again", func() bool { return r.problem("typo") == "" })
			r.wantOpen("a reload keeps the lock", false)

			r.write("{}\n")
			r.wantOpen("{} is deliberate", true)
			if p := r.problem("the file is empty"); p != "" {
				t.Errorf("problem remains after writing {}: %s", p)
			}
			r.restartEmpty(false)
			r.write(text)
			r.wantOpen("a reload restricts the stick", false)
			r.restartEmpty(true)
		})
	}
}

func TestStartWithEmptyConfiguration(t *testing.T) {
	must := func(r *loopbackFixture, err error) {
		if err != nil {
			r.t.Fatal(err)
		}
	}
	nothing := func(*loopbackFixture) {}
	as040 := func(r *loopbackFixture) { must(r, os.RemoveAll(r.expand("$DIR/var/access.json"))) }
	damage := func(r *loopbackFixture) {
		must(r, os.WriteFile(r.expand("$DIR/var/access.json"), []byte("{"), 0o600))
		must(r, os.Remove(r.expand("$DIR/var/access.json.copy")))
	}
	moveBeside := func(r *loopbackFixture) { must(r, os.Rename(r.expand("$DIR/var"), r.expand("$DIR/state"))) }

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
		"a rule in the environment": {closedByDefault, func(r *loopbackFixture) { r.t.Setenv("SERIALSPAN_DEVICES_RULES", openRules) }, true},
		"state beside the file":     {closedByDefault, moveBeside, true},
		"damaged state beside it":   {closedByDefault, func(r *loopbackFixture) { damage(r); moveBeside(r) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := startWithZWave(t, row.before)
			wait.Until(t, "the stick is published", func() bool { return len(r.deviceNames()) == 1 })
			r.stop()
			row.change(r)
			r.restartEmpty(row.isLocked)
			r.restartEmpty(row.isLocked)
		})
	}
}

func TestLockedStartKeepsHistory(t *testing.T) {
	const text = "devices: {rules: [{match: {vid: '0658'}, name: lock, allow: none, history: 64kB, keep_history: true}]}\n"
	r := startWithZWave(t, text)
	r.wantOpen("the stick is published", false)
	r.stop()
	const content = "stored bytes"
	if err := os.WriteFile(r.expand("$DIR/var/history/lock.history"), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}

	var path string
	for range 2 {
		r.restartEmpty(true)
		path = r.expand("$DIR/var/history/" + r.deviceNames()[0] + ".history") // the file is renamed when the stick reverts to its default name
		if have, err := os.ReadFile(path); string(have) != content {
			t.Fatalf("read the stored history: got %q, %v; want %q", have, err, content)
		}
	}

	r.write("{}\n")
	wait.Until(t, "{} deletes the history", func() bool { _, err := os.Stat(path); return os.IsNotExist(err) })
}

// TestRestoredAllowlist checks that the devices stay locked while hosts outside the allowlist may still be members.
func TestRestoredAllowlist(t *testing.T) {
	text := "cluster: {admission: allowlist, allow: [" + identity.NodeID{9}.String() + "]}"
	r := startWithZWave(t, text)
	r.restartEmpty(true)
	r.write(text)
	wait.Until(t, "the file is read", r.showsProblem("cluster.admission"))
	if r.problem("nobody may open", "restart the agent") == "" {
		t.Fatal("status does not show the lock")
	}
	r.wantOpen("the lock stays", false)
	r.stop()
	r.start()
	r.wantOpen("a restart ends the lock", true)
}
