package agent_test

import (
	"os"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
)

const defaultAllowVariable = "SERIALSPAN_DEVICES_DEFAULT_ALLOW"

// The variable was already set while the file had "allow: none". Without the file, the stick must stay locked
// until the agent has started once with a different value, as status advises.
func TestUnchangedDefaultAllowKeepsLock(t *testing.T) {
	t.Setenv(defaultAllowVariable, "all")
	r := startWithZWave(t, closedByRule)

	for _, value := range []string{"all", "", "[ALL]"} {
		t.Setenv(defaultAllowVariable, value)
		r.restartWithoutFile(true)
	}
	if r.problem("start once with a different value", `"all"`) == "" {
		t.Errorf("status reports %q, want the advice to change the value", r.Status().Problems)
	}

	for _, value := range []string{r.Status().ID.String(), "all"} {
		t.Setenv(defaultAllowVariable, value)
		r.restartWithoutFile(false)
	}
}

// The agent first runs with a configuration file, and with two NodeIDs in the environment variable. After each
// case's change, it restarts twice without the file, with the same NodeIDs in a different order. The stick must be
// locked only if the stored record of the variable still applies.
func TestRecordOfDefaultAllow(t *testing.T) {
	editRecord := func(edit func(path string) error) func(*loopbackFixture) {
		return func(r *loopbackFixture) {
			r.stop()
			for _, name := range []string{"default-allow.json", "default-allow.json.copy"} {
				if err := edit(r.expand("$DIR/var/" + name)); err != nil {
					r.t.Fatal(err)
				}
			}
		}
	}
	damage := func(path string) error { return os.WriteFile(path, []byte("{"), 0o600) }
	reload := func(text string) func(*loopbackFixture) {
		return func(r *loopbackFixture) {
			r.write(text)
			r.ReloadNow()
		}
	}
	runWithoutVariable := func(r *loopbackFixture) {
		r.stop()
		if err := os.Unsetenv(defaultAllowVariable); err != nil {
			r.t.Fatal(err)
		}
		r.start()
	}

	for name, row := range map[string]struct {
		before   string
		change   func(*loopbackFixture)
		isLocked bool
	}{
		"restricted by a reload":    {"{}", reload(closedByRule), true},
		"lifted by a reload":        {closedByRule, reload("{}"), false},
		"emptied first":             {closedByRule, func(r *loopbackFixture) { r.restartEmpty(true) }, true},
		"state of 0.7.0":            {closedByRule, editRecord(os.Remove), false},
		"damaged record":            {closedByRule, editRecord(damage), true},
		"the default from the file": {"devices: {default_allow: [BOTH], rules: [{match: {vid: '0658'}, allow: none}]}", runWithoutVariable, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := startWithZWave(t, "{}")
			self, other := r.Status().ID.String(), identity.FromSeed([32]byte{1}).ID().String()
			r.stop()
			t.Setenv(defaultAllowVariable, self+","+other)
			r.write(strings.ReplaceAll(row.before, "BOTH", self+","+other))
			r.start()

			row.change(r)
			t.Setenv(defaultAllowVariable, other+", "+self)
			r.restartWithoutFile(row.isLocked)
			r.restartWithoutFile(row.isLocked)
		})
	}
}
