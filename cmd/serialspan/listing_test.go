package main

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal/terminaltest"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

// watching runs a command in the background and returns its output. stop ends the command and returns its exit
// code.
func watching(t *testing.T, args ...string) (out *bufio.Reader, stop func() int) {
	t.Helper()
	reader, writer := io.Pipe()
	wait.CloseIfHung(t, "the output", reader)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan int, 1)
	go func() {
		a := &app{in: strings.NewReader(""), out: writer, err: io.Discard}
		code := a.run(ctx, args)
		writer.Close()
		ended <- code
	}()
	return bufio.NewReader(reader), func() int {
		cancel()
		go io.Copy(io.Discard, reader)
		return <-ended
	}
}

// With --watch --json, a list prints one JSON object per line: one at startup, and one after each change.
func TestWatchJSON(t *testing.T) {
	agent := newAgentWithDevices()
	socket := serve(t, agent)
	out, stop := watching(t, "devices", "--watch", "--json", "--socket", socket)
	for want := 3; want <= 4; want++ {
		line, err := out.ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		var answer client.DevicesAnswer
		if err := json.Unmarshal([]byte(line), &answer); err != nil || answer.API != client.Version || len(answer.Devices) != want {
			t.Errorf("got %s (decode error: %v), want a response with %d devices", line, err, want)
		}
		agent.AddDevice(client.Device{Device: registry.Device{Name: "new"}, Node: "attic"})
	}
	if code := stop(); code != 0 {
		t.Errorf("exit code is %d, want 0", code)
	}
}

func TestWatchEveryList(t *testing.T) {
	socket := serve(t, newAgentWithDevices())
	for _, name := range []string{"status", "nodes", "devices", "attachments", "sessions"} {
		out, stop := watching(t, name, "--watch", "--socket", socket)
		line, err := out.ReadString('\n')
		if err != nil || !strings.HasPrefix(line, map[string]string{"status": "server ", "nodes": "NAME", "devices": "NAME", "attachments": "DEVICE", "sessions": "ID"}[name]) {
			t.Errorf("%s --watch: read %q, %v; want the first line of its table", name, line, err)
		}
		if code := stop(); code != 0 {
			t.Errorf("%s --watch: exit code is %d, want 0", name, code)
		}
	}

	out, stop := watching(t, "events", "--follow", "--json", "--socket", socket)
	if line, err := out.ReadString('\n'); err != nil || !strings.Contains(line, `"number":1`) || !strings.Contains(line, `"number":2`) {
		t.Errorf("events --follow: read %q, %v; want events 1 and 2", line, err)
	}
	if code := stop(); code != 0 {
		t.Errorf("events --follow: exit code is %d, want 0", code)
	}

	if r := command(t, "", "nodes", "--watch", "--socket", socket+"-none"); r.code != 5 {
		t.Errorf("nodes --watch without an agent: got %+v, want exit 5", r)
	}
}

// On a terminal, --watch redraws the table in place, in colour and within the terminal's width.
func TestWatchTerminal(t *testing.T) {
	t.Setenv("TERM", "xterm")
	t.Setenv("NO_COLOR", "")
	agent := newAgentWithDevices()
	socket := serve(t, agent)
	person, program := terminaltest.Open(t)
	wait.CloseIfHung(t, "the terminal", person)
	terminaltest.Resize(t, program, 64)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan int, 1)
	go func() {
		a := &app{in: strings.NewReader(""), out: program, err: io.Discard}
		ended <- a.run(ctx, []string{"devices", "--watch", "--socket", socket})
	}()

	first := expect(t, person, "\x1b[J")
	if !strings.HasPrefix(first, "\x1b[2J\x1b[H") || !strings.Contains(first, "\x1b[33min-use") {
		t.Errorf("the first frame is %q, want a cleared screen and in-use in yellow", first)
	}

	agent.AddDevice(client.Device{Device: registry.Device{Name: "new", State: client.DeviceAvailable}, Node: "attic"})
	second := expect(t, person, "\x1b[J")
	if strings.Contains(second, "\x1b[2J") || !strings.HasPrefix(second, "\x1b[H") || !strings.Contains(second, "\x1b[32mavaila") {
		t.Errorf("the second frame is %q, want a redraw without clearing, and available in green", second)
	}
	for line := range strings.Lines(second) {
		for _, escape := range []string{"\x1b[H", "\x1b[K", "\x1b[J", "\x1b[32m", "\x1b[33m", "\x1b[31m", "\x1b[0m"} {
			line = strings.ReplaceAll(line, escape, "")
		}
		if utf8.RuneCountInString(strings.TrimRight(line, "\r\n")) > 64 && strings.HasPrefix(line, "NAME") {
			t.Errorf("too wide: %q", line)
		}
	}

	cancel()
	if code := wait.Receive(t, "the exit code", ended); code != 0 {
		t.Errorf("exit code is %d, want 0", code)
	}
}

// TestComplete requests completions in the same way as the bash, zsh and fish scripts.
func TestComplete(t *testing.T) {
	socket := serve(t, newAgentWithDevices())
	if r := command(t, "", "attach", "meter", "--pty", "/run/serialspan/meter", "--socket", socket); r.code != 0 {
		t.Fatalf("attach: got %+v, want exit 0", r)
	}

	for _, test := range []struct {
		args []string
		want string
	}{
		{[]string{"console", "gar"}, "garage-zwave\tzwave on garage, in-use\n:4\n"},
		{[]string{"attach", "m"}, "meter\tserial on shed, away\nmeter@attic\tserial on attic, available\n:4\n"},
		{[]string{"resolve", "meter@s"}, "meter@shed\tserial on shed, away\n:4\n"},
		{[]string{"resolve", "meter@shed", "x"}, ":4\n"},
		{[]string{"ping", "g"}, "garage\ts6ufnswi, alive\n:4\n"},
		{[]string{"detach", ""}, "/run/serialspan/meter\tmeter\n:4\n"},
	} {
		r := command(t, "", append([]string{"__complete", "--socket", socket}, test.args...)...)
		if r.code != 0 || r.out != test.want {
			t.Errorf("complete %v: got %+v, want %q", test.args, r, test.want)
		}
	}

	if r := command(t, "", "__complete", "--socket", socket+"-none", "console", ""); r.code != 0 || r.out != ":4\n" {
		t.Errorf("complete without an agent: got %+v, want exit 0 and no suggestions", r)
	}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		if r := command(t, "", "completion", shell); r.code != 0 || !strings.Contains(r.out, "__complete") {
			t.Errorf("completion %s: got exit %d and stderr %q, want 0 and a script that calls __complete", shell, r.code, r.err)
		}
	}
}

func TestCompleteValues(t *testing.T) {
	agent := &controltest.Agent{}
	board := registry.Device{Name: "board", State: client.DeviceAvailable, Capabilities: []string{"reset:run"}}
	agent.AddDevice(client.Device{Device: board, Node: "lab", NodeID: controltest.ID(2)})
	socket := serve(t, agent)
	complete := func(line string) string {
		return command(t, "", append([]string{"__complete", "--socket", socket}, strings.Split(line, " ")...)...).out
	}

	for line, want := range map[string]string{
		"attach board --hangup ":  "auto\noutage\nreplug\nnever\n:4\n",
		"attach board --assist ":  "zwave\nzigbee\n:4\n",
		"signal board r":          "rts=on\nrts=off\nreset=run\n:4\n",
		"signal board dtr=on r":   "rts=on\nrts=off\n:4\n",
		"signal board reset=run ": ":4\n",
	} {
		if got := complete(line); got != want {
			t.Errorf("complete %q = %q, want %q", line, got, want)
		}
	}
	for line, want := range map[string]string{"publish ttyUSB0 --profile ": "\nprinter", "signal b": "board\t"} {
		if got := complete(line); !strings.Contains(got, want) {
			t.Errorf("complete %q = %q, want %q in it", line, got, want)
		}
	}
}

func TestPing(t *testing.T) {
	socket := serve(t, newAgentWithDevices())
	for _, test := range []struct {
		args []string
		want result
	}{
		{[]string{"garage", "-c", "1"}, result{0, "garage  1.25 ms  direct 192.0.2.2:51821  its clock is 1h00m behind  lost: 5% to it, 2% from it\n", ""}},
		{[]string{"garage", "-c", "1", "--json"}, result{0, `{"api":"serialspan/v1","node":"garage","id":"` + controltest.ID(2).String() + `","rtt_ms":1.25,"skew_s":-3600.000,"path":"direct","endpoint":"192.0.2.2:51821","lost":{"to_percent":5,"from_percent":2}}` + "\n", ""}},
		{[]string{"nothing"}, result{3, "", "serialspan: ping \"nothing\": no such member; \"serialspan nodes\" lists them\n"}},
	} {
		if r := command(t, "", append([]string{"ping", "--socket", socket}, test.args...)...); r != test.want {
			t.Errorf("ping %v:\ngot  %+v\nwant %+v", test.args, r, test.want)
		}
	}
}

func TestSettingsFlags(t *testing.T) {
	for _, test := range []struct {
		args []string
		code int
		err  string
	}{
		{[]string{"--set", "node.name"}, 2, "use --set KEY=VALUE"},
		{[]string{"--set", "node.nam=x"}, 1, `flag --set: node.nam: unknown key; did you mean "node.name"?`},
	} {
		t.Setenv("SERIALSPAN_CLUSTER_SECRET_FILE", "/nowhere")
		if r := command(t, "", append([]string{"agent"}, test.args...)...); r.code != test.code || !strings.Contains(r.err, test.err) {
			t.Errorf("agent %v: got %+v, want exit %d and %q", test.args, r, test.code, test.err)
		}
	}
}
