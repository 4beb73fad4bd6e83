package main

import (
	"io"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal/terminaltest"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/registry"
)

// wideAgent reports long names, large numbers and faults, to produce wide output.
type wideAgent struct{ *controltest.Agent }

func newWideAgent() wideAgent {
	agent := newAgentWithDevices()
	agent.AddDevice(client.Device{Node: "talos-wyse-3040", NodeID: controltest.ID(5), User: "home-assistant", Device: registry.Device{
		Name: "talos-wyse-3040-zigbee", Kind: "zigbee", Profile: "sonoff-zbdongle-e", State: client.DeviceInUse, Product: "Sonoff Zigbee 3.0 USB Dongle Plus V2",
		Hardware: registry.Hardware{VID: "10c4", PID: "ea60", Serial: "c6a1e0f3d29aed11b7a45a2b8f0c1d2e", Interface: "00", Port: "1-1.4.2"},
		Silent:   "it has not answered three requests in a row, and has sent nothing for 12 minutes",
	}})
	agent.Serial = []client.SerialPort{
		{Candidate: profile.Candidate{Path: "/dev/ttyUSB0", Product: "CP2102N USB to UART Bridge Controller"}, Why: "it is a generic USB chip, which does not reveal its device", Next: "publish it: serialspan publish ttyUSB0 --name NAME"},
		{Candidate: profile.Candidate{Path: "/dev/ttyUSB1"}, Device: "boiler", By: client.ByCommand, Rule: `- {match: {vid: "0403", pid: "6001"}, name: boiler}`},
	}
	return wideAgent{agent}
}

func (a wideAgent) Nodes() []client.Node {
	return append(a.Agent.Nodes(), client.Node{
		Name: "talos-wyse-3040", ID: controltest.ID(5), State: client.NodeAlive, Path: "via vps-frankfurt", RTT: 123.4, Version: "0.3.0-rc.1",
		Endpoint: netip.MustParseAddrPort("[2001:db8:1234:5678:9abc:def0:1234:5678]:51821").String(), Skew: new(client.Seconds(-90000 * time.Hour)),
	})
}

func (a wideAgent) Sessions() []client.Session {
	return append(a.Agent.Sessions(), client.Session{
		ID: strings.Repeat("f", 32), Device: "talos-wyse-3040-zigbee", Role: "consumer", Peer: "talos-wyse-3040", State: "holding",
		Since: client.Seconds(300 * time.Hour), Sent: 123e6, Received: 456e6, RTT: 123.4, Resumed: 1234, Gaps: 12, Lost: 34e3,
	})
}

func (a wideAgent) Attachments() []client.Attachment {
	return []client.Attachment{{
		Device: "talos-wyse-3040-zigbee", Where: "/dev/serialspan/zigbee", State: client.AttachmentConnected, Since: client.Seconds(300 * time.Hour),
		Sent: 123e6, Received: 456e6, Gaps: 12, Lost: 34e3, Assist: "off",
	}}
}

var colours = regexp.MustCompile("\x1b\\[[0-9]*m")

// screen returns what a command shows on a terminal of 80 columns, without colours.
func screen(t *testing.T, args ...string) string {
	t.Helper()
	person, program := terminaltest.Open(t)
	terminaltest.Resize(t, program, 80)
	go func() {
		(&app{in: strings.NewReader(""), out: program, err: program}).run(t.Context(), args)
		io.WriteString(program, "\x00")
	}()
	shown := strings.NewReplacer("\x00", "", "\r\n", "\n").Replace(expect(t, person, "\x00"))
	return colours.ReplaceAllString(shown, "")
}

// wantFit reports each line that is wider than 80 columns. Lines indented by four spaces are exempt, because they
// are meant to be copied and must not be wrapped.
func wantFit(t *testing.T, what any, shown string) {
	t.Helper()
	for line := range strings.Lines(shown) {
		if line = strings.TrimRight(line, "\r\n"); utf8.RuneCountInString(line) > 80 && !regexp.MustCompile(`^    \S`).MatchString(line) {
			t.Errorf("%v is wider than 80 columns: %s", what, line)
		}
	}
}

// Command output fits a terminal of 80 columns without truncating names.
func TestScreensFit(t *testing.T) {
	socket := serve(t, newWideAgent())
	for words, want := range map[string]string{
		"status": "online, relayed by vps-frankfurt", "status -v": "junk_datagrams", "nodes": "via vps-frankfurt  123.4ms", "ports": "/dev/ttyUSB0  ",
		"devices": "talos-wyse-3040-zigbee  talos-wyse-3040  ", "attachments": "/dev/serialspan/zigbee  connected  12 (34 kB)",
		"sessions": "talos-wyse-3040-zigbee  consumer  talos-wyse-3040  holding", "events": "unplugged", "esphome": "garage-zwave",
		"resolve talos-wyse-3040-zigbee": "1-1.4.2", "resolve a-name-that-no-device-of-the-cluster-has": "serialspan devices",
		"ping garage -c 1": "direct", "invite": "ssi1example", "attach garage-zwav --pty /run/serialspan/zwav": "serialspan detach /run/serialspan/zwav",
		"history garage-zwave": "history: 1MB", "version": "serialspan",
	} {
		shown := screen(t, append(strings.Fields(words), "--socket", socket)...)
		wantFit(t, words, shown)
		if !strings.Contains(shown, want) {
			t.Errorf("%s does not show %q:\n%s", words, want, shown)
		}
	}
}

func TestHelpFits(t *testing.T) {
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		wantFit(t, c.CommandPath(), screen(t, append(strings.Fields(c.CommandPath())[1:], "--help")...))
		for _, below := range c.Commands() {
			visit(below)
		}
	}
	visit((&app{}).root())
}

func TestConsoleFits(t *testing.T) {
	agent := &controltest.Agent{}
	agent.Refuse(unplugged())
	d := startConsole(t, agent)
	d.sees("you type\r\n")
	terminaltest.Resize(t, d.program, 80)
	d.all = nil
	d.types("lost\x01\x16")
	d.sees("garage")
	agent.Refuse(nil)
	d.sees("*** connected to")
	d.types("\x01?")
	d.sees("ignored.\r\n")
	wantFit(t, "console", string(d.all))
	d.types("\x01\x18")
	d.wantExit(0)
}
