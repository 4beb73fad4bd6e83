package webui

import (
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/haapp"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// formStick is an adapter, what the user enters for it, and the settings that it must then have.
type formStick struct {
	tty     *lab.TTY
	request formRequest
	want    map[string]string
}

// plugFormSticks plugs in one adapter for each choice of the form, and returns them by name. Every second one is set
// up from a phone. The names 1e3 and true, like 9600e81, are not strings in YAML without quotes.
func plugFormSticks(t *testing.T, sysfs *lab.Sysfs) map[string]formStick {
	sticks := map[string]formStick{}
	for i, row := range []struct{ choice, name, baud, format, line, key, value string }{
		{"Modbus bus", "meter", "19200", "8N2", "19200n82", "protocol", "modbus"},
		{"door controller", "door", "9600", "8N1", "9600n81", "max_stale_to_device", "1s"},
		{"polled meter", "1e3", "9600", "8E1", "9600e81", "max_stale", "1s"},
		{"logger", "true", "4800", "8N1", "4800n81", "hold", "1h10m0s"},
		{"console", "router", "115200", "8N1", "115200n81", "hold", "2m0s"},
		{"3D printer", "plotter", "9600", "8N1", "9600n81", "profile", "printer"},
		{"Z-Wave", "zwave", "", "", "115200n81", "profile", "zwave"},
		{"Zigbee", "zigbee", "", "", "115200n81", "profile", "zigbee"},
	} {
		tty := lab.NewTTY(t)
		if row.name == "meter" {
			tty = lab.NewModbusBus(t, 19200)
		}
		sysfs.Plug(tty, fmt.Sprint("1-", i+1), fmt.Sprint(hostileSerial, i))

		request := formRequest{Port: tty.Path, Choice: row.choice, Name: row.name, Baud: row.baud, Format: row.format, IsPhone: i%2 == 1}
		sticks[row.name] = formStick{tty, request, map[string]string{"line": row.line, row.key: row.value, "history": ""}}
	}
	sticks["door"].want["hold"] = "1h10m0s"
	return sticks
}

var formStickNames = []string{"meter", "door", "1e3", "true", "router", "plotter", "zwave", "zigbee"}

// TestPageFormsForShell pastes the forms' commands into a shell, and their YAML into the configuration file.
func TestPageFormsForShell(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "chromium", "nsenter")
	host := lab.NewNetwork(t, "shed").Host("shed")
	sysfs, furnace := host.NewSysfs(t), lab.NewTTY(t)
	sticks := plugFormSticks(t, sysfs)
	sysfs.Plug(furnace, "2-1", hostileSerial)

	agent := lab.StartAgent(t, host, "shed", lab.NewSecret(t), lab.Settings{"esphome": lab.Settings{"mdns": false}})
	addByIDLink(t, agent, "usb-Lab_Stick_"+hostileSerial, sticks["door"].tty)
	runUI(t, agent)
	fill := startFormBrowser(t, host, "http://127.0.0.1:9646/")

	for _, name := range formStickNames {
		stick := sticks[name]
		command := fill(stick.request).Copied["command"]
		if hasLink := strings.Contains(command, "/dev/serial/by-id/"); hasLink != (name == "door") {
			t.Errorf("only door has a link, but the command for %s is %s", name, command)
		}
		pasteIntoShell(t, agent, command)
		wantSettings(t, agent, name, stick.tty, stick.want)
	}

	request := formRequest{Port: furnace.Path, Choice: "polled meter", Name: "furnace", Baud: "9600", Format: "8E1"}
	for _, wrong := range []struct{ name, baud, says string }{
		{"$(reboot)", "9600", "A name has up to"}, {"Door", "9600", "already has a device"}, {"furnace", "9600;reboot", "whole number"}, {"furnace", "", "Enter the baud rate"},
	} {
		changed := request
		changed.Name, changed.Baud = wrong.name, wrong.baud
		if result := fill(changed); len(result.Copied) > 0 || !strings.Contains(result.Text, wrong.says) {
			t.Errorf("for %+v, the form says:\n%s", wrong, result.Text)
		}
	}
	pasteIntoConfig(t, agent, "devices", "devices:\n  publish: listed\n  rules:\n"+fill(request).Copied["rule"])
	wantSettings(t, agent, "furnace", furnace, map[string]string{"line": "9600e81", "max_stale": "1s"})

	attached := func() int {
		all, err := agent.Client().Attachments(t.Context())
		failOnError(t, err)
		return len(all)
	}
	attach := func(device, choice string, isPhone bool) map[string]string {
		copied := fill(formRequest{Device: device + "@", Choice: choice, IsPhone: isPhone, Attached: attached()}).Copied
		pasteIntoShell(t, agent, copied["command"])
		return copied
	}

	link := attach("router", "A program on shed", false)["path"]
	program := lab.OpenTTY(t, link)
	agent.WaitAttachment(link, client.AttachmentConnected)
	lab.Exchange(t, program, sticks["router"].tty, 256)

	// The second attachment needs a different TCP port.
	exchangeOverTCP(t, agent, attach("door", "over TCP", true)["address"], sticks["door"].tty)
	exchangeOverTCP(t, agent, attach("true", "over TCP", false)["address"], sticks["true"].tty)

	bus := attach("meter", "A program on shed", true)
	if !strings.HasSuffix(bus["command"], " attach meter") {
		t.Errorf("the command for a Modbus PTY is %q, want no options", bus["command"])
	}
	failOnError(t, (&lab.ModbusMaster{Conn: lab.OpenTTY(t, bus["path"]), Timeout: wait.Limit}).Read(7, 2))
	agent.MustRun("detach", bus["path"])
	readOverModbusTCP(t, agent, attach("meter", "Modbus TCP", false))

	for _, step := range []struct{ device, offered string }{{"zwave", "zwave"}, {"1e3", "zwave 1e3"}} {
		copied := fill(formRequest{Device: step.device + "@", Choice: "through ESPHome", Attached: attached()}).Copied
		pasteIntoShell(t, agent, copied["command"])
		wantOffered(t, agent, step.offered)
	}

	if help := fill(formRequest{}).Copied; help["command that invites a host"] != "sudo serialspan invite" {
		t.Errorf("the help offers %q, want invite", help)
	}
}

// TestPageFormsFollowAgent leaves forms open while the host changes. They must not keep a command for a tty or an
// address that a different device may have by now.
func TestPageFormsFollowAgent(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "chromium")
	host := lab.NewNetwork(t, "shed").Host("shed")
	sysfs, tty := host.NewSysfs(t), lab.NewTTY(t)
	sysfs.Plug(tty, "1-1", "K7Q2M9XA")
	agent := lab.StartAgent(t, host, "shed", lab.NewSecret(t), lab.Settings{"devices": lab.Device("gate", lab.NewTTY(t).Path)})
	runUI(t, agent)
	fill := startFormBrowser(t, host, "http://127.0.0.1:9646/")

	request := formRequest{Port: tty.Path, Choice: "anything else", Name: "scale", Baud: "2400", Format: "8N1"}
	first := fill(request)
	if !strings.Contains(first.Text, "only if no other program") {
		t.Errorf("the form does not warn of programs that the agent cannot see:\n%s", first.Text)
	}
	pasteIntoShell(t, agent, first.Copied["command"])
	wantSettings(t, agent, "scale", tty, map[string]string{"line": "2400n81"})
	if copied := fill(formRequest{Await: "has been published as scale"}).Copied; len(copied) > 0 {
		t.Errorf("the form still offers %q for a published port", copied)
	}
	if heading := fill(formRequest{Follow: "Open scale"}).Text; heading != "scale" {
		t.Errorf("the form's link leads to %q, want the page of scale", heading)
	}

	sysfs.Unplug("1-1")
	replacement := lab.NewTTY(t)
	sysfs.Plug(replacement, "1-2", "T7W2I9N0")
	request.Port, request.Baud = replacement.Path, "9600"
	fill(request)
	pasteIntoShell(t, agent, fill(formRequest{Await: "unless this stick replaces it"}).Copied["command"])
	wantSettings(t, agent, "scale", replacement, map[string]string{"line": "2400n81"})

	taken := fill(formRequest{Device: "scale@", Choice: "over TCP"}).Copied["address"]
	agent.MustRun("attach", "gate", "--tcp", strings.TrimPrefix(taken, "tcp://"))
	copied := fill(formRequest{Await: ":6639"}).Copied
	pasteIntoShell(t, agent, copied["command"])
	exchangeOverTCP(t, agent, copied["address"], replacement)

	agent.Stop()
	if copied := fill(formRequest{Await: "not responding"}).Copied; len(copied) > 0 {
		t.Errorf("the form still offers %q without an agent", copied)
	}
}

// TestPageFormsWarn checks the choices that need a warning, or that must not be offered.
func TestPageFormsWarn(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "chromium")
	host := lab.NewNetwork(t, "shed").Host("shed")
	sysfs, tty := host.NewSysfs(t), lab.NewTTY(t)
	sysfs.Plug(tty, "1-1", "K7Q2M9XA")
	at := func() lab.Settings { return lab.Settings{"path": lab.NewTTY(t).Path} }
	agent := lab.StartAgent(t, host, "shed", lab.NewSecret(t), lab.Settings{"devices": lab.Settings{"rules": []lab.Settings{
		{"name": "plain", "match": at()}, {"name": "gps", "match": at(), "max_stale": "1s"},
		{"name": "esp32", "match": at(), "kind": "board", "max_stale": "1s"}, {"name": "bus", "match": at(), "protocol": "modbus"},
	}}})
	runUI(t, agent)
	fill := startFormBrowser(t, host, "http://127.0.0.1:9646/")

	for _, test := range []struct {
		choice, format string
		want           bool
	}{{"Modbus bus", "7E1", true}, {"Modbus bus", "8E1", false}, {"polled meter", "7E1", false}} {
		result := fill(formRequest{Port: tty.Path, Choice: test.choice, Name: "meter", Baud: "9600", Format: test.format})
		hasLink := len(result.Links) == 1 && strings.HasSuffix(result.Links[0], "/docs/modbus.md#modbus-ascii")
		if hasLink != test.want || result.Copied["command"] == "" {
			t.Errorf("%s with %s: got %+v, want a command, and a link to Modbus ASCII: %t", test.choice, test.format, result, test.want)
		}
	}

	console := fill(formRequest{Port: tty.Path, Choice: "console", Name: "switch", Baud: "9600", Format: "8N1", Toggle: "history"})
	wantText(t, "the form for a console", console.Text, "includes all that the device prints")
	wantText(t, "its rule", console.Copied["rule"], "hold: 2m, history: 1MB")
	wantText(t, "its command", pasteIntoShell(t, agent, console.Copied["command"]), "includes all that the device prints")
	wantSettings(t, agent, "switch", tty, map[string]string{"hold": "2m0s", "history": "1MB"})

	for _, test := range []struct{ device, choice string }{
		{"plain", "over TCP"}, {"gps", "A program on"}, {"esp32", "A program on"}, {"bus", "Modbus TCP"},
	} {
		result := fill(formRequest{Device: test.device + "@", Choice: test.choice})
		wantText(t, "the form for "+test.device, result.Text, "Run this on the program's host")
		if strings.Contains(result.Text, "--hangup") {
			t.Errorf("for %+v, the form says:\n%s", test, result.Text)
		}
	}

	// The form stays available for an attached device, and its command clears an option that is unsafe for a job.
	agent.MustRun("attach", "plain", "--hangup", "never")
	agent.MustRun("attach", "plain", "--tcp", "127.0.0.1:7000", "--hangup", "never")
	for _, choice := range []string{"A program on", "over TCP"} {
		pasteIntoShell(t, agent, fill(formRequest{Device: "plain@", Choice: choice, Attached: 2}).Copied["command"])
	}
	all, err := agent.Client().Attachments(t.Context())
	if err != nil || len(all) != 2 || !all[0].Hangup.IsDefault() || !all[1].Hangup.IsDefault() {
		t.Errorf("the attachments are %+v (%v), want the same two, with the default of hangup", all, err)
	}
}

// TestPageFormsForNamesake attaches two devices with the same name. The second must not take the link of the first.
func TestPageFormsForNamesake(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "chromium")
	network, secret := lab.NewNetwork(t, "shed", "attic"), lab.NewSecret(t)
	ttys := []*lab.TTY{lab.NewTTY(t), lab.NewTTY(t)}
	shed := lab.StartAgent(t, network.Host("shed"), "shed", secret, lab.Settings{"devices": lab.Device("lock", ttys[0].Path)})
	attic := lab.StartAgent(t, network.Host("attic"), "attic", secret, lab.Settings{
		"devices": lab.Device("lock", ttys[1].Path), "cluster": lab.Settings{"join": []string{shed.Host().Addr.String()}},
	})
	shed.WaitDevice("lock@attic")
	runUI(t, shed)
	fill := startFormBrowser(t, shed.Host(), "http://127.0.0.1:9646/")

	var links []string
	for _, owner := range []*lab.Agent{shed, attic} {
		device := "lock@" + observe.RunningID(t, owner.Client()).String()
		copied := fill(formRequest{Device: device, Choice: "A program on shed", Attached: len(links)}).Copied
		pasteIntoShell(t, shed, copied["command"])
		links = append(links, copied["path"])
	}

	for i, link := range links {
		program := lab.OpenTTY(t, link)
		shed.WaitAttachment(link, client.AttachmentConnected)
		lab.Exchange(t, program, ttys[i], 256)
	}
}

// TestPageFormsForApp pastes the forms' output into the options of a Home Assistant app whose sign-in is off. The page is
// served over plain HTTP, where browsers have no Clipboard API.
func TestPageFormsForApp(t *testing.T) {
	t.Parallel()
	s := newIngressFixture(t)
	home := s.network.Host("home")
	home.IP("address add 172.30.32.1 dev lo")
	sticks := plugFormSticks(t, home.NewSysfs(t))

	options := "devices_rules: []\nesphome_devices: []\nattachments: []\n"
	app := s.startApp("", parseAppOptions(t, options))
	restart := func() {
		app.Stop()
		app = s.startApp("", parseAppOptions(t, options))
	}
	pasteBelow := func(key, entry string) {
		options = regexp.MustCompile(key+`:( \[\])?\n`).ReplaceAllLiteralString(options, key+":\n"+entry+"\n")
	}
	fill := startFormBrowser(t, s.network.Host("supervisor"), "http://"+s.address("home")+":9646/")

	for _, name := range formStickNames {
		request := sticks[name].request
		request.IsPhone = !request.IsPhone
		result := fill(request)
		if len(result.Copied) != 1 {
			t.Errorf("the app's form offers %q, want only the entry", result.Copied)
		}
		pasteBelow("devices_rules", result.Copied["entry"])
	}
	restart()
	for name, stick := range sticks {
		wantSettings(t, app, name, stick.tty, stick.want)
	}

	tcp := fill(formRequest{Device: "true@", Choice: "over TCP", IsPhone: true})
	if strings.Contains(tcp.Text, "A program on home") || strings.Contains(tcp.Text, "Modbus TCP") {
		t.Errorf("the app offers a PTY, or Modbus TCP for a logger:\n%s", tcp.Text)
	}
	if entry := tcp.Copied["entry"]; strings.Contains(entry, "hangup") {
		t.Errorf("the app's entry for a logger is %q, want the default of hangup", entry)
	}
	pasteBelow("attachments", tcp.Copied["entry"])
	modbus := fill(formRequest{Device: "meter@", Choice: "Modbus TCP"}).Copied
	pasteBelow("attachments", modbus["entry"])

	for _, step := range []struct{ device, offered string }{{"zigbee", "zigbee"}, {"1e3", "zigbee 1e3"}} {
		option := fill(formRequest{Device: step.device + "@", Choice: "through ESPHome", IsPhone: true}).Copied["option"]
		options = regexp.MustCompile(`esphome_devices:.*`).ReplaceAllLiteralString(options, option)
		restart()
		wantOffered(t, app, step.offered)
	}
	exchangeOverTCP(t, app, tcp.Copied["address"], sticks["true"].tty)
	readOverModbusTCP(t, app, modbus)

	if help := fill(formRequest{IsPhone: true}).Text; !strings.Contains(help, "into the app's option secret") {
		t.Errorf("the app's help should say how to join an existing cluster:\n%s", help)
	}
}

// parseAppOptions reads the text of the app's YAML editor. It checks each field of an entry against the app's schema.
func parseAppOptions(t *testing.T, text string) (options lab.Settings) {
	t.Helper()
	var lists map[string][]any
	if err := yaml.Unmarshal([]byte(text), &lists); err != nil {
		t.Fatalf("parse the options: %v\n%s", err, text)
	}

	options, schema := lab.Settings{"web_admin": false}, haapp.ReadConfig(t).Schema
	for option, entries := range lists {
		options[option] = entries
		kinds, _ := schema[option].([]any)[0].(map[string]any)
		for _, entry := range entries {
			fields, _ := entry.(map[string]any)
			for key, value := range fields {
				_, isString := value.(string)
				if kinds[key] == nil || isString == (kinds[key] == "bool?") {
					t.Errorf("%s has %s: %#v, but the schema says %v", option, key, value, kinds[key])
				}
			}
		}
	}
	return options
}

// readOverModbusTCP reads two registers at the host and port that a form has shown.
func readOverModbusTCP(t *testing.T, agent *lab.Agent, copied map[string]string) {
	t.Helper()
	conn := dialAttachment(t, agent, net.JoinHostPort(copied["host"], copied["port"]))
	failOnError(t, (&lab.ModbusMaster{Conn: conn, TCP: true, Timeout: wait.Limit}).Read(7, 2))
}
