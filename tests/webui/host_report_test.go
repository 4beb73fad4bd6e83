package webui

import (
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
)

// TestPageHostReport opens other hosts' port reports in the web UI. The dialog must explain an unpublished adapter
// or a refused request. HTML from a malicious member must be shown as text and create no button.
func TestPageHostReport(t *testing.T) {
	t.Parallel()
	s := newIngressFixture(t)
	app := s.startApp("", lab.Settings{})
	id, join := observe.RunningID(t, app.Client()).String(), []string{s.address("home")}
	s.network.Host("shed").NewSysfs(t).Plug(lab.NewTTY(t), "1-2", "A1B2")
	lab.StartAgent(t, s.network.Host("shed"), "shed", s.secret, lab.Settings{"cluster": lab.Settings{"join": join, "admins": []string{id}}})
	lab.StartAgent(t, s.network.Host("supervisor"), "attic", s.secret, lab.Settings{"cluster": lab.Settings{"join": join}})
	lab.Attack(t, s.network.Host("supervisor"), s.secret, app, "report")

	button := s.browse("expand shed", "screenshot host", "press ports of shed", "enter "+s.token(), "dialog Reported by shed",
		"see 1209:0001", "see Not published: ", "see To do on shed: ", "screenshot report", "press Close", "closed",
		"expand attic", "press ports of attic", "see admins: ["+id+"]", "key Escape", "closed",
		"expand mallory", "press ports of mallory", `see \u202e\r\nforged <button>press</button>`, "screenshot hostile",
		"print dialog[open] button") // this step fails if the dialog has more than one button
	if button != "Close" {
		t.Errorf("the report's only button = %q, want Close", button)
	}
}
