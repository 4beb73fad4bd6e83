package webui

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// outageLength exceeds the default hold and every age limit, but no longer hold that an answer sets.
const outageLength = 40 * time.Second

// answer is an answer to "what is connected?", what it promises, and what that means in an outage of outageLength.
type answer struct {
	name     string
	choice   string // words by which a user finds it
	sentence string
	want     outcome

	isRadio bool // it has no line settings
	inHints bool
	// ownerPage and otherPage are parts of the device's page on its own host, and on the program's host.
	ownerPage, otherPage string
}

const unknownHold = "stays open for the device's hold time, which the web UI on shed shows"

var answers = []answer{
	{
		name: "bus", choice: "Modbus bus", sentence: "drops late writes and responses", want: outcome{}, inHints: true,
		ownerPage: "open for 15 s", otherPage: "Late Modbus writes and responses are dropped",
	},
	{
		name: "reader", choice: "card reader", sentence: "drops commands and data that are older than 1 s", want: outcome{}, inHints: true,
		ownerPage: "Commands older than 1 s are dropped", otherPage: "Data from the device is dropped if it is older than 1 s",
	},
	{
		name: "door", choice: "door controller", sentence: "drops commands that are older than 1 s, and keeps reports for up to 70 minutes",
		want: outcome{reports: 1}, inHints: true,
		ownerPage: "Commands older than 1 s are dropped. Data from the device waits", otherPage: "open for 70 min",
	},
	{
		name: "logger", choice: "logger", sentence: "A network outage of up to 70 minutes loses no readings at 9600 baud. Commands can arrive that late",
		want: outcome{commands: 2, reports: 1}, inHints: true,
		ownerPage: "open for 70 min", otherPage: "Commands wait, and can arrive that late",
	},
	{
		name: "printer", choice: "3D printer", sentence: "A network outage of up to 10 minutes pauses the job, and drops nothing",
		want: outcome{commands: 2, reports: 1}, inHints: true, ownerPage: "open for 10 min", otherPage: "open for 10 min",
	},
	{
		name: "console", choice: "console", sentence: "A network outage of up to 2 minutes only delays keys and output",
		want: outcome{commands: 2, reports: 1}, inHints: true, ownerPage: "open for 2 min", otherPage: unknownHold,
	},
	{
		name: "zwave", choice: "Z-Wave", sentence: "drops late commands, and hangs up the port after 15 s",
		want: outcome{isHungUp: true}, isRadio: true, ownerPage: "open for 15 s", otherPage: "Commands older than 1.5 s are dropped",
	},
	{
		name: "zigbee", choice: "Zigbee", sentence: "drops late commands, and hangs up the port after 2 minutes",
		want: outcome{reports: 2}, isRadio: true, ownerPage: "open for 2 min", otherPage: unknownHold,
	},
	{
		name: "thread", choice: "Thread", sentence: "drops late commands and reports, and hangs up the port after 15 s",
		want: outcome{isHungUp: true}, isRadio: true, ownerPage: "open for 15 s", otherPage: unknownHold,
	},
	{
		name: "other", choice: "anything else", sentence: "a longer one hangs up a program that has lost a command",
		want: outcome{isHungUp: true}, ownerPage: "open for 15 s", otherPage: unknownHold,
	},
}

// adviceSite has the devices on shed, the programs on server, and a browser on each.
type adviceSite struct {
	shed, server           *lab.Agent
	shedForms, serverForms func(formRequest) formResult
}

// TestAdviceInOutage sets up each answer with the commands that the forms and the hints write. It then cuts the
// network for all of them at once, and checks what each has promised.
func TestAdviceInOutage(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "chromium", "nft")
	network, secret, program := lab.NewNetwork(t, "shed", "server"), lab.NewSecret(t), releases.ProgramUnderTest(t)

	s, scenes := new(adviceSite), plugScenes(t, network.Host("shed").NewSysfs(t))
	s.shed = lab.StartAgentBy(t, program, network.Host("shed"), "shed", secret, nil)
	join := lab.Settings{"join": []string{s.shed.Host().Addr.String()}}
	s.server = lab.StartAgentBy(t, program, network.Host("server"), "server", secret, lab.Settings{"cluster": join})
	runUI(t, s.shed)
	runUI(t, s.server)
	s.shedForms = startFormBrowser(t, s.shed.Host(), "http://127.0.0.1:9646/")
	s.serverForms = startFormBrowser(t, s.server.Host(), "http://127.0.0.1:9646/")

	for i, scene := range scenes {
		scene.server = s.server
		if scene.source == "form" {
			s.followForms(t, scene, i)
		} else {
			s.followHints(t, scene, i)
		}
	}

	for _, scene := range scenes {
		scene.begin(t)
	}

	// The second round comes after the default hold has expired.
	mend := network.Cut(t, s.shed.Host(), lab.Drop)
	for _, pause := range []time.Duration{25 * time.Second, outageLength - 25*time.Second} {
		for _, scene := range scenes {
			scene.writeInOutage()
		}
		lab.Pass(t, pause)
	}
	mend()

	for _, scene := range scenes {
		if got := scene.finish(t); got != scene.answer.want {
			t.Errorf("%s: got %+v, want %+v", scene.name, got, scene.answer.want)
		}
	}
}

// plugScenes plugs in an adapter for each answer, each source of advice that has it, and each kind of attachment.
// Two answers suffice for TCP.
func plugScenes(t *testing.T, sysfs *lab.Sysfs) (all []*scene) {
	for _, a := range answers {
		for _, way := range []struct{ source, kind string }{{"form", "pty"}, {"hint", "pty"}, {"form", "tcp"}, {"hint", "tcp"}} {
			needsTCP := a.name == "reader" || a.name == "printer"
			if (way.source == "hint" && !a.inHints) || (way.kind == "tcp" && !needsTCP) {
				continue
			}

			added := &scene{answer: a, source: way.source, isTCP: way.kind == "tcp", device: lab.NewTTY(t)}
			added.name = a.name + "-" + way.source + "-" + way.kind
			all = append(all, added)
			sysfs.Plug(added.device, fmt.Sprint("1-", len(all)), fmt.Sprint("K7Q2M9X", len(all)))
		}
	}
	return all
}

// followForms publishes and attaches a device with the web UI's commands, and changes no default of the forms.
// attached is the number of attachments so far.
func (s *adviceSite) followForms(t *testing.T, scene *scene, attached int) {
	t.Helper()
	a := scene.answer
	request := formRequest{Port: scene.device.Path, Choice: a.choice, Name: scene.name, IsPhone: scene.isTCP}
	if !a.isRadio {
		request.Baud, request.Format = "9600", "8N1"
	}
	publish := s.shedForms(request)
	wantText(t, "the form for "+scene.name, publish.Text, a.sentence)
	pasteIntoShell(t, s.shed, publish.Copied["command"])
	page := s.shedForms(formRequest{Device: scene.name + "@", IsPhone: request.IsPhone})
	wantText(t, "shed's page of "+scene.name, page.Outage, a.ownerPage)

	request = formRequest{Device: scene.name + "@", Choice: "A program on server"}
	if scene.isTCP {
		request.Choice, request.Attached = "over TCP", attached // the form must know which ports are taken
	}
	attach := s.serverForms(request)
	wantText(t, "server's page of "+scene.name, attach.Outage, a.otherPage)
	pasteIntoShell(t, s.server, attach.Copied["command"])
	scene.path, scene.address = attach.Copied["path"], attach.Copied["address"]

	// A hold of minutes would hide this option from the outage.
	if command := attach.Copied["command"]; strings.Contains(command, "--hangup") {
		t.Errorf("%s: the form writes %q, want the default of --hangup", scene.name, command)
	}
}

// followHints publishes and attaches a device without options, and then adds those that the commands suggest.
func (s *adviceSite) followHints(t *testing.T, scene *scene, attached int) {
	t.Helper()
	a := scene.answer
	hint := typeCommand(t, s.shed, "publish "+scene.device.Path+" --name "+scene.name+" --line 9600n81")
	option := regexp.MustCompile(`(?m)^  ((?: ?--\S+ \S+)+)\s+\w.*` + a.choice).FindStringSubmatch(hint)
	if option == nil {
		t.Fatalf("the hint has no option for %q:\n%s", a.choice, hint)
	}
	typeCommand(t, s.shed, "publish "+scene.name+" "+option[1])
	s.waitForSettings(t, scene.name)

	attach := "attach " + scene.name
	if scene.isTCP {
		scene.address = fmt.Sprint("127.0.0.1:", 7000+attached)
		attach += " --tcp " + scene.address
	}
	hint = typeCommand(t, s.server, attach)
	if !scene.isTCP {
		scene.path = regexp.MustCompile(`attached \S+ at (\S+)`).FindStringSubmatch(hint)[1]
	}

	if strings.Contains(hint, "--hangup") {
		t.Errorf("%s: attach suggests --hangup, want the default to suffice:\n%s", scene.name, hint)
	}
}

// waitForSettings waits until server has the device's current kind.
func (s *adviceSite) waitForSettings(t *testing.T, name string) {
	t.Helper()
	wait.For(t, "the kind of "+name, func() error {
		own, ownErr := s.shed.Client().Resolve(t.Context(), name)
		seen, err := s.server.Client().Resolve(t.Context(), name)
		if seen.Device.Kind != own.Device.Kind {
			return fmt.Errorf("got %q (%v), want %q", seen.Device.Kind, err, own.Device.Kind)
		}
		return errors.Join(ownErr, err)
	})
}

// typeCommand runs a command for an agent, and returns its output with the notes.
func typeCommand(t *testing.T, agent *lab.Agent, args string) string {
	t.Helper()
	return pasteIntoShell(t, agent, "serialspan --socket "+agent.Socket()+" "+args)
}

func wantText(t *testing.T, what, text, want string) {
	t.Helper()
	if !strings.Contains(text, want) {
		t.Errorf("%s says\n%s\nwant %q in it", what, text, want)
	}
}
