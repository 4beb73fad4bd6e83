package webui

import (
	"testing"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
)

// TestPageAcceptsWeakerSettings moves a stick out of the USB port whose rule sets max_stale, and keeps the new
// settings in the web UI.
func TestPageAcceptsWeakerSettings(t *testing.T) {
	t.Parallel()
	s, stick := newIngressFixture(t), lab.NewTTY(t)
	s.startShed(lab.Settings{})
	sysfs := s.network.Host("home").NewSysfs(t)
	sysfs.Plug(stick, "1-1", "K7Q2M9XA")
	app := s.startApp("", lab.Settings{"devices_rules": []lab.Settings{
		{"match": `{port: "1-1"}`, "name": "lock", "max_stale": "1s"},
		{"match": `{vid: "1209"}`, "name": "lock"},
	}})
	app.WaitDevice("lock")

	sysfs.Unplug("1-1")
	sysfs.Plug(stick, "1-2", "K7Q2M9XA")
	app.MustRun("publish", "lock") // lists the ports again
	observe.WaitProblemCode(t, app, problem.DeviceWeakened, "lock")

	s.browse("see device-weakened", "see --max-stale 1s", "repairs Keep these settings", "screenshot weakened", "press Keep these settings", "enter "+s.token(),
		"dialog Keep these settings", "see nothing is restored", "screenshot keep", "press Keep these settings", "see Accepted", "press Close",
		"lack Keep these settings")
}
