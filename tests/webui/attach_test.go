package webui

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// listens reports whether a program on the agent's host accepts connections at an address.
func listens(agent *lab.Agent, address string) bool {
	return agent.Host().Do(func() error {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err
	}) == nil
}

func attachmentsOf(t *testing.T, agent *lab.Agent) string {
	t.Helper()
	all, err := agent.Client().Attachments(t.Context())
	failOnError(t, err)
	var places []string
	for _, a := range all {
		places = append(places, a.Device+" at "+a.Where)
	}
	return strings.Join(places, ", ")
}

// TestPageShowsThePortThatItTakes checks the form's port against the button's, and who the page says is connected.
func TestPageShowsThePortThatItTakes(t *testing.T) {
	t.Parallel()
	s, gps, scale, meter := newIngressFixture(t), lab.NewTTY(t), lab.NewTTY(t), lab.NewTTY(t)
	home := s.startHome(rules(rule("gps", gps), rule("scale", scale), rule("meter", meter)))
	do := s.openTab(home)

	do("device gps", "press Attach", "choose over TCP", "press Attach", "see Attached gps at 127.0.0.1:6638", "focused .result", "see Enter this", "press Close",
		"see no program has it open", "focused [data-attach]", "press Detach", "see No program is connected")
	program := dialAttachment(t, home, "127.0.0.1:6638")
	do("see This disconnects the client of 127.0.0.1:6638", "screenshot detach-used", "press Detach", "see Detached gps", "press Close", "see Not attached", "focused [data-attach]")
	if _, err := program.Read(make([]byte, 1)); err == nil || listens(home, "127.0.0.1:6638") {
		t.Error("the program of gps is still connected, or its port is open")
	}

	shown := do("follow All devices", "device scale", "press Attach", "choose over TCP", "copy command", "copy address", "screenshot attach-form",
		"press Attach", "see Attached scale", "copy address", "screenshot attached", "press Close")
	if !strings.HasSuffix(shown[0], " attach scale --tcp 127.0.0.1:6639") || shown[1] != "tcp://127.0.0.1:6639" || shown[2] != shown[1] {
		t.Fatalf("the form and the button show %q, want port 6639 each time", shown)
	}
	exchangeOverTCP(t, home, shown[2], scale)

	for _, test := range []struct {
		device, address string
		wantNote        bool
	}{
		{"gps", "127.0.0.1:6638", false}, {"scale", "127.0.0.1:6700", false}, {"scale", "127.0.0.1:6700", false}, {"scale", "127.0.0.1:6638", true},
	} {
		printed, err := home.Host().Command(t.Context(), home.Program, "attach", test.device, "--tcp", test.address, "--socket", home.Socket()).CombinedOutput()
		failOnError(t, err)
		out := string(printed)
		if strings.Contains(out, `was reserved for the device "gps"`) != test.wantNote || strings.Contains(out, "reserved") != test.wantNote {
			t.Errorf("%+v: attach says:\n%s", test, out)
		}
		home.MustRun("detach", test.address)
	}

	address := do("follow All devices", "device meter", "see Free, connected to home", "press Attach", "choose DSMR", "press Attach", "see Attached meter", "copy address", "press Close")[0]
	dialAttachment(t, home, strings.TrimPrefix(address, "socket://"))
	do("see Read by home", "screenshot read-only", "follow All devices", "see read by home", "see 2 in use")
	sessions, err := home.Client().Sessions(t.Context())
	if err != nil || !slices.ContainsFunc(sessions, func(s client.Session) bool { return s.Device == "meter" && s.ReadOnly }) {
		t.Errorf("the sessions are %+v (%v), want a read-only one of the meter", sessions, err)
	}
}

// TestPageAttachWarns attaches devices that programs cannot use here.
func TestPageAttachWarns(t *testing.T) {
	t.Parallel()
	s, meter := newIngressFixture(t), lab.NewTTY(t)
	home := s.startHome(lab.Settings{})
	shed := s.startMember("shed", rules(rule("radio", lab.NewTTY(t)), rule("gate", lab.NewTTY(t)), rule("meter", meter, "allow", "none", "allow_read", "all")))
	home.WaitDevice("meter")
	shed.MustRun("attach", "radio", "--esphome")
	do := s.openTab(home)

	do("device meter", "press Attach", "choose over TCP", "press Attach", "see does not allow home to use it", "see on shed, add", "lack Attached meter", "screenshot attach-denied")
	if have := attachmentsOf(t, home); have != "" || listens(home, "127.0.0.1:6638") {
		t.Errorf("the attachments are %q, want none", have)
	}
	do("choose DSMR", "press Attach", "see Attached meter at 127.0.0.1:6638", "press Close") // reading is allowed

	offer := s.address("home") + ":6060"
	do("follow All devices", "device gate", "press Attach", "choose through ESPHome", "press Attach", "see Attached gate at "+offer, "screenshot offered",
		"press Show key", "copy key", "screenshot key", "press Close", "press Close")
	if !listens(home, offer) {
		t.Errorf("nothing listens at %s", offer)
	}

	home.MustRun("detach", "gate")
	var other net.Listener
	wait.For(t, "the offer's port", func() error {
		return home.Host().Do(func() (err error) { other, err = net.Listen("tcp", ":6060"); return err })
	})
	defer other.Close()
	do("see Not attached", "press Attach", "choose through ESPHome", "press Attach", "see cannot use it here yet", "see another program is using TCP port 6060; stop it",
		"lack Attached gate", "screenshot port-taken", "press Close")

	do("follow All devices", "device radio", "press Attach", "choose through ESPHome", "press Attach", "see cannot use it here yet", "see detach it there (shed offers it",
		"lack Attached radio", "screenshot offered-elsewhere")
	answer, err := home.Client().ESPHome(t.Context())
	failOnError(t, err)
	for _, d := range answer.Devices {
		if d.State == client.ESPHomeOffered {
			t.Errorf("the page has warned of %s, but it is offered", d.Device)
		}
	}
}

// TestPageAttachFollowsRename renames devices, of which two have had the same name. Only Attach repoints an attachment.
func TestPageAttachFollowsRename(t *testing.T) {
	t.Parallel()
	s, gate, lock := newIngressFixture(t), lab.NewTTY(t), lab.NewTTY(t)
	home := s.startHome(rules(rule("lock", lab.NewTTY(t))))
	shed := s.startMember("shed", lab.Settings{})
	shed.WaitControl()
	shed.MustRun("publish", gate.Path, "--name", "gate")
	shed.MustRun("publish", lock.Path, "--name", "lock")
	home.WaitDevice("lock@shed")
	key := "lock@" + observe.RunningID(t, shed.Client()).String()
	do := s.openTab(home)

	link := do("device gate", "press Attach", "choose A program on home", "press Attach", "see Attached gate", "copy path", "press Close")[0]
	address := do("hash "+key, "see connected to shed", "see Not attached", "press Attach", "choose over TCP", "press Attach", "see Attached lock", "copy address", "press Close")[0]
	address = strings.TrimPrefix(address, "tcp://")
	program := dialAttachment(t, home, address)
	home.WaitAttachment(address, client.AttachmentConnected)
	program.Close()
	home.WaitAttachment(address, client.AttachmentReady)

	shed.MustRun("publish", "gate", "--name", "barrier")
	shed.MustRun("publish", "lock", "--name", "door")
	do("follow All devices", "see Attachments without a device", "rows lock barrier door")
	if have, want := attachmentsOf(t, home), fmt.Sprintf("gate at %s, %s at %s", link, key, address); have != want {
		t.Fatalf("before Attach, the attachments are %s, want %s", have, want)
	}

	do("device barrier", "press Attach", "choose A program on home", "see still attached under the earlier name gate", "screenshot repoint-form",
		"press Attach", "see had the earlier name gate, and now leads to barrier", "screenshot repointed", "press Close")
	do("follow All devices", "device door", "press Attach", "choose over TCP", "press Attach", "see had the earlier name lock, and now leads to door")
	if have, want := attachmentsOf(t, home), fmt.Sprintf("barrier at %s, door at %s", link, address); have != want {
		t.Fatalf("the attachments are %s, want %s", have, want)
	}
	exchangeOverTCP(t, home, address, lock)
	pty := lab.OpenTTY(t, link)
	home.WaitAttachment(link, client.AttachmentConnected)
	lab.Exchange(t, pty, gate, 256)
	pty.Close()

	// The same adapter with other settings is different equipment, which must not get the PTY.
	home.WaitAttachment(link, client.AttachmentReady)
	shed.MustRun("publish", "barrier", "--name", "heatpump", "--line", "2400e81")
	other := do("press Close", "follow All devices", "device heatpump", "press Attach", "choose A program on home", "press Attach", "see Attached heatpump", "copy path")[0]
	if other == link {
		t.Errorf("the heat pump has taken the barrier's link %s", link)
	}
}

// TestPageAttachKeepsItsPTY attaches devices that already have a PTY, which would not last or may lead elsewhere.
func TestPageAttachKeepsItsPTY(t *testing.T) {
	t.Parallel()
	s := newIngressFixture(t)
	home := s.startHome(rules(rule("gate", lab.NewTTY(t)), rule("radio", lab.NewTTY(t), "kind", "thread")))
	home.WaitDevice("gate")
	home.WaitDevice("radio")
	home.MustRun("attach", "gate", "--ephemeral")
	home.MustRun("attach", "kind=thread")
	do := s.openTab(home)

	for _, name := range []string{"gate", "radio"} {
		link := do("device "+name, "press Attach", "choose A program on home", "press Attach", "see Attached "+name, "copy path", "press Close", "follow All devices")[0]
		all, err := home.Client().Attachments(t.Context())
		failOnError(t, err)
		if !slices.ContainsFunc(all, func(a client.Attachment) bool {
			return a.Where == link && a.Device == name && a.Origin == client.OriginCommand
		}) {
			t.Errorf("%s is not a lasting attachment of %s: %+v", link, name, all)
		}
	}
}
