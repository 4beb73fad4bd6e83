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
	f := startWithZWave(t, closedByRule)

	for _, value := range []string{"all", "", "[ALL]"} {
		t.Setenv(defaultAllowVariable, value)
		f.restartWithoutFile(true)
	}
	if f.problem("start once with a different value", `"all"`) == "" {
		t.Errorf("status reports %q, want the advice to change the value", f.Status().Problems)
	}

	for _, value := range []string{f.Status().ID.String(), "all"} {
		t.Setenv(defaultAllowVariable, value)
		f.restartWithoutFile(false)
	}
}

// The agent first runs with a configuration file, and with two NodeIDs in the environment variable. After each
// case's change, it restarts twice without the file, with the same NodeIDs in a different order. The stick must be
// locked only if the stored record of the variable still applies.
func TestRecordOfDefaultAllow(t *testing.T) {
	editRecord := func(edit func(path string) error) func(*loopbackFixture) {
		return func(f *loopbackFixture) {
			f.stop()
			for _, name := range []string{"default-allow.json", "default-allow.json.copy"} {
				if err := edit(f.expand("$DIR/var/" + name)); err != nil {
					f.t.Fatal(err)
				}
			}
		}
	}
	damage := func(path string) error { return os.WriteFile(path, []byte("{"), 0o600) }
	reload := func(text string) func(*loopbackFixture) {
		return func(f *loopbackFixture) {
			f.write(text)
			f.ReloadNow()
		}
	}
	runWithoutVariable := func(f *loopbackFixture) {
		f.stop()
		if err := os.Unsetenv(defaultAllowVariable); err != nil {
			f.t.Fatal(err)
		}
		f.start()
	}

	for name, row := range map[string]struct {
		before   string
		change   func(*loopbackFixture)
		isLocked bool
	}{
		"restricted by a reload":    {"{}", reload(closedByRule), true},
		"lifted by a reload":        {closedByRule, reload("{}"), false},
		"emptied first":             {closedByRule, func(f *loopbackFixture) { f.restartEmpty(true) }, true},
		"state of 0.7.0":            {closedByRule, editRecord(os.Remove), false},
		"damaged record":            {closedByRule, editRecord(damage), true},
		"the default from the file": {"devices: {default_allow: [BOTH], rules: [{match: {vid: '0658'}, allow: none}]}", runWithoutVariable, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := startWithZWave(t, "{}")
			self, other := f.Status().ID.String(), identity.FromSeed([32]byte{1}).ID().String()
			f.stop()
			t.Setenv(defaultAllowVariable, self+","+other)
			f.write(strings.ReplaceAll(row.before, "BOTH", self+","+other))
			f.start()

			row.change(f)
			t.Setenv(defaultAllowVariable, other+", "+self)
			f.restartWithoutFile(row.isLocked)
			f.restartWithoutFile(row.isLocked)
		})
	}
}
