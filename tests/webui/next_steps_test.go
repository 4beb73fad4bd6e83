package webui

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPageHasNextSteps checks the advice for other hosts' devices, which this host does not use.
func TestPageHasNextSteps(t *testing.T) {
	t.Parallel()
	s, plugged := newIngressFixture(t), filepath.Join(t.TempDir(), "stick")
	failOnError(t, os.Symlink(lab.NewTTY(t).Path, plugged))
	home := s.startHome(lab.Settings{})
	s.startMember("shed", rules(
		lab.Settings{"name": "stick", "match": lab.Settings{"path": plugged}}, lab.Settings{"name": "gateway", "connect": "tcp://127.0.0.1:4001"}))
	attic, cellar := s.startMember("attic", rules(rule("fan", lab.NewTTY(t)))), s.startMember("cellar", rules(rule("pump", lab.NewTTY(t))))
	for _, device := range []string{"stick", "fan", "pump"} {
		home.WaitDevice(device)
	}

	failOnError(t, os.Remove(plugged))
	attic.Kill()
	cellar.Stop()
	do := s.openTab(home)
	do("see the agent on cellar was stopped")
	s.startMember("cellar", lab.Settings{})

	do("see If you reinstalled it, remove this old identity", "lack was stopped, so start it", "see To do: plug it in there", "screenshot next-steps",
		"device stick", "see All devices", "see To do: plug it in there", "screenshot unplugged", "follow All devices",
		"device gateway", "see refused the connection", "see To do: check the gateway", "screenshot gateway", "follow All devices",
		"device fan", "see All devices", "see To do: check that attic is on", "screenshot crashed")
}

// TestPageOnSmallScreen checks the widest parts of the page at 360 px, the P1 meter's form, and the way to Release.
func TestPageOnSmallScreen(t *testing.T) {
	t.Parallel()
	s, adapter := newIngressFixture(t), lab.NewTTY(t)
	s.network.Host("home").NewSysfs(t).Plug(adapter, "1-1", "K7Q2M9XA")
	home := s.startHome(rules(rule("bus", lab.NewModbusBus(t, 115200), "protocol", "modbus", "line", "115200n81"), rule("router", lab.NewTTY(t))))
	home.WaitDevice("bus")
	home.MustRun("attach", "bus", "--modbus", "127.0.0.1:5020")
	failOnError(t, (&lab.ModbusMaster{Conn: dialAttachment(t, home, "127.0.0.1:5020"), TCP: true, Timeout: wait.Limit}).Read(7, 2))

	do := s.openTab(home)
	command := do("press How to publish", "choose P1 port", "key Tab", "enter meter", "see DSMR 2.2", "copy command", "screenshot p1", "press Close")[0]
	pasteIntoShell(t, home, command)
	wantSettings(t, home, "meter", adapter, map[string]string{"line": "115200n81", "hold": "2m0s"})

	do("device bus", "see Modbus units", "screenshot modbus", "follow All devices",
		"device router", "press Open terminal", "see Enable sending", "key Shift+Tab", "press Enable sending", "focused .terminal-input",
		"key Shift+Tab", "focused button:text-is('Release')", "screenshot terminal")
}
