package webui

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestPageOfManyDevices covers the order, the filter and the scroll position, and what a device's page says about
// an ESPHome offer and an unopened PTY.
func TestPageOfManyDevices(t *testing.T) {
	t.Parallel()
	s := newIngressFixture(t)
	var rules []lab.Settings
	for i := 1; i <= 30; i++ {
		rules = append(rules, lab.Settings{"name": fmt.Sprint("port", i), "match": lab.Settings{"path": lab.NewTTY(t).Path}})
	}
	shed := s.startShed(lab.Settings{"rules": rules})
	app := s.startApp("", lab.Settings{"esphome_devices": []string{"port20"}})
	app.WaitDevice("port20")

	s.browse("rows port1 port2 port3", "follow port20", "see Host "+s.address("home")+", port 6060", "screenshot esphome", "back",
		"follow port25", "see All devices", "lack port 6060", "back",
		"filter SHED t3", "rows port3 port30", "follow port30", "see All devices", "back", "rows port3 port30", "filter attic", "see No host or device matches")

	app.MustRun("attach", "port2", "--pty", filepath.Join(s.dir, "port2"))
	shed.Stop()
	text := s.browse("see node-offline", "screenshot offline", "print .machines", "follow port2", "see no program has it open")
	if strings.Contains(text, "is waiting for") {
		t.Errorf("no program has opened the PTY, but the overview says: %s", text)
	}
}

// TestPageOfDeadHost checks that an idle page stays connected, and that it shows a warning when its connection
// stalls.
func TestPageOfDeadHost(t *testing.T) {
	t.Parallel()
	s := newIngressFixture(t)
	s.startApp("", lab.Settings{})
	s.browse("idle", "freeze", "see No connection to home", "see Disconnected for", "screenshot dead", "thaw", "lack No connection", "lack Disconnected for")
}

// TestPageEventsLeadWithOutcome checks that the overview says what happened to a program before it names the program.
func TestPageEventsLeadWithOutcome(t *testing.T) {
	t.Parallel()
	s := newIngressFixture(t)
	shed := s.startShed(lab.Settings{"rules": []lab.Settings{{"name": "meter", "match": lab.Settings{"path": lab.NewTTY(t).Path}}}})
	app := s.startApp("", lab.Settings{})
	app.WaitDevice("meter")

	link := filepath.Join(s.dir, "meter")
	app.MustRun("attach", "meter", "--pty", link, "--hangup", "outage") // by default, a listener keeps its port
	defer lab.OpenTTY(t, link).Close()
	app.WaitAttachment(link, client.AttachmentConnected)
	shed.Stop()

	text := s.browse("see Hung up or refused", "unclipped", "screenshot events", "print .events")
	if want := "Hung up or refused" + "meter: the program"; !strings.Contains(text, want) {
		t.Errorf("the events are %q, want them to contain %q", text, want)
	}
}

// TestPageOfNamesake attaches a device by its bare name, before a second host publishes that name too.
func TestPageOfNamesake(t *testing.T) {
	t.Parallel()
	s := newIngressFixture(t)
	app := s.startApp("", lab.Settings{"devices_rules": []lab.Settings{{"name": "lock", "match": lab.Settings{"path": lab.NewTTY(t).Path}}}})
	link := filepath.Join(s.dir, "lock")
	app.WaitDevice("lock")
	app.MustRun("attach", "lock", "--pty", link)
	defer lab.OpenTTY(t, link).Close()
	app.WaitAttachment(link, client.AttachmentConnected)
	s.startShed(lab.Device("lock", lab.NewTTY(t).Path))
	app.WaitDevice("lock@shed")

	s.browse("follow lock on home", "see PTY · in use", "back", "follow lock on shed", "see Not attached", "press Attach", "dialog Attach lock", "back", "closed")
}

// TestPageOfStoppedHost stops a host whose devices are not used here, so that the agent reports no problem.
func TestPageOfStoppedHost(t *testing.T) {
	t.Parallel()
	s := newIngressFixture(t)
	shed := s.startShed(lab.Device("meter", lab.NewTTY(t).Path))
	s.startApp("", lab.Settings{}).WaitDevice("meter")
	shed.Stop()

	const advice = "see To do: the agent on shed was stopped"
	s.browse(advice, "screenshot stopped", "follow meter", "see All devices", advice, "screenshot stopped-device",
		"back", "freeze", "follow meter", "see Loading…", "lack No events recorded")
}
