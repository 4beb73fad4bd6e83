package compat

import (
	"fmt"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/haapp"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestAppKeepsItsSetUp updates a configured Home Assistant app, and goes back. Its cluster, ESPHome ports, MACs and
// attachments must stay the same.
func TestAppKeepsItsSetUp(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	app, released := haapp.New(t), lab.ProgramOf(t, releases.Newest().Revision)
	var rules []lab.Settings
	for _, name := range []string{"removed", "lock", "light", "meter"} {
		rules = append(rules, lab.Settings{"name": name, "match": fmt.Sprintf("{path: %s}", lab.NewTTY(t).Path)})
	}

	run := func(program string, offered ...string) (facts []string) {
		t.Helper()
		app.Program = program
		_, stop := app.Start(lab.Settings{
			"devices_rules": rules, "esphome_devices": offered, "attachments": []lab.Settings{{"device": "meter", "tcp": "172.30.32.1:6638", "expose": true}},
		})
		defer stop()

		wait.For(t, "the offers", func() error {
			status, _ := app.Client().Status(t.Context()) // the next requests fail too
			attachments, _ := app.Client().Attachments(t.Context())
			answer, err := app.Client().ESPHome(t.Context())
			facts = []string{status.Cluster, status.ID.String()}
			for _, a := range attachments {
				facts = append(facts, fmt.Sprint(a.Device, " ", a.Where, " ", a.State))
			}
			for _, d := range answer.Devices {
				if d.Port != 0 && app.HasStored("esphome.json", fmt.Sprintf("%q", d.Device)) && app.HasStored("esphome-identities.json", d.Device) {
					facts = append(facts, fmt.Sprint(d.Device, " ", d.Port, " ", d.MAC))
				}
			}
			if len(facts) != 3+len(offered) {
				return fmt.Errorf("the app has %q (%v)", facts, err)
			}
			return nil
		})
		return facts
	}

	run(released, "removed", "lock")
	want := run(released, "light", "lock")
	for _, program := range []string{lab.Program(t), released} {
		if have := run(program, "light", "lock"); !slices.Equal(have, want) {
			t.Errorf("%s has %q, want %q", program, have, want)
		}
	}
}
