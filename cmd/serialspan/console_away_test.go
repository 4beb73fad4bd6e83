package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

// shortHold is a hold time short enough to expire during a test.
const shortHold = 300 * time.Millisecond

// unplugged returns the error that the agent reports for an unplugged device.
func unplugged() error {
	return client.Errorf(client.Away, "plug it in", "device \"stick\" is away: it is unplugged from host garage")
}

// A console waits for a device that is unplugged at startup, and discards input in the meantime. The device
// echoes, so any input that reached it would appear on the screen.
func TestConsoleWaitsAtItsStart(t *testing.T) {
	agent := &controltest.Agent{}
	agent.Refuse(unplugged())
	d := startConsole(t, agent)
	d.sees("*** device \"stick\" is away: it is unplugged from host garage; waiting for it, and discarding what you type\r\n")
	d.types("reboot\r\x01\x1c")
	d.sees("*** the device is unavailable, so nothing was done")

	agent.Refuse(nil)
	d.sees("*** connected to stick")
	d.sees("115200n81; 7 B that you typed did not reach it\r\n")
	d.types("after")
	d.sees("after")
	if strings.Contains(string(d.all), "reboot") || len(agent.Opened()[0].Requests()) > 0 {
		t.Errorf("the device got the requests %v and the screen shows %q, want no requests and no echo of discarded input", agent.Opened()[0].Requests(), d.all)
	}
	d.types("\x01\x18")
	d.wantExit(0)
}

// After the hold time has expired, the console reopens the port and restores the user's settings.
func TestConsoleOutlastsTheHoldTime(t *testing.T) {
	agent := &controltest.Agent{Hold: shortHold}
	d := startConsole(t, agent)
	d.types("\x01\x029600e71\r\x01\x14")
	d.sees("DTR is off")

	agent.Refuse(unplugged())
	agent.EndSessions(session.CloseError{Code: session.CodeGone, Text: "unplugged"})
	d.sees("waiting for it")
	for !strings.Contains(string(d.all), "; -, no modem lines") { // the status shows no line settings once the port is closed
		time.Sleep(shortHold / 10)
		d.types("\x01\x16")
		d.sees(" B received")
	}
	d.types("reboot\r\x01\x16")
	d.sees(" B received")

	agent.Refuse(nil)
	d.sees("9600e71; 7 B that you typed did not reach it\r\n")
	d.types("after\x01\x16")
	d.sees("9600e71, DTR off, RTS on")
	if regexp.MustCompile("reboot|session closed|settings changed").Match(d.all) {
		t.Errorf("the screen shows %q, want no discarded input and no notice of a closed session or changed settings", d.all)
	}

	d.types("\x01\x18")
	d.wantExit(0)
}

func TestConsoleWaitsForBusyDevice(t *testing.T) {
	agent := &controltest.Agent{}
	agent.AddDevice(client.Device{Device: registry.Device{Name: "stick", State: client.DeviceInUse}, NodeID: controltest.ID(2)})
	holder, err := client.New(client.Config{Sessions: new(agent.Uses())}).OpenPort(t.Context(), "stick", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer holder.Close()

	d := startConsole(t, agent, "--wait")
	d.sees("held by server")
	d.types("reboot\r\x01\x1c")
	d.sees("nothing was done")

	holder.Close()
	d.sees("7 B that you typed did not reach it")
	d.types("after")
	d.sees("after")
	if strings.Contains(string(d.all), "reboot") {
		t.Errorf("the device echoed old keys: %q", d.all)
	}

	d.types("\x01\x18")
	d.wantExit(0)
}

func TestConsoleStopsWaiting(t *testing.T) {
	for name, test := range map[string]struct {
		end  func(*consoleFixture)
		code int
	}{
		"quit":    {func(d *consoleFixture) { d.types("\x01\x18") }, 0},
		"signal":  {func(d *consoleFixture) { d.cancel() }, 0},
		"refused": {func(d *consoleFixture) { d.agent.Refuse(client.Errorf(client.Refused, "", "not for you")) }, 4},
	} {
		t.Run(name, func(t *testing.T) {
			agent := &controltest.Agent{}
			agent.Refuse(unplugged())
			d := startConsole(t, agent)
			d.sees("waiting for it")
			test.end(d)
			d.wantExit(test.code)
		})
	}
}

// With piped input, the console does not wait for an unavailable device. It exits with code 3 and a one-line
// error.
func TestConsolePipeDoesNotWait(t *testing.T) {
	const want = "serialspan: device \"stick\" is away: it is unplugged from host garage; plug it in\n"
	agent := &controltest.Agent{Hold: 5 * time.Second} // the console must ask the agent within that time
	socket := serve(t, agent)
	in, typed := io.Pipe()
	defer typed.Close()
	shown, out := io.Pipe()
	wait.CloseIfHung(t, "the output", shown)
	var said buffer
	ended := make(chan int, 1)
	go func() {
		ended <- (&app{in: in, out: out, err: &said}).run(t.Context(), []string{"console", "stick", "--socket", socket})
	}()

	io.WriteString(typed, "here")
	expect(t, shown, "here")

	agent.Refuse(unplugged())
	agent.EndSessions(session.CloseError{Code: session.CodeGone, Text: "unplugged"})
	if code := wait.Receive(t, "the exit code", ended); code != 3 || !strings.HasSuffix(said.String(), want) {
		t.Errorf("unplugged while running: got exit %d and %q, want 3 and %q", code, said.String(), want)
	}

	if r := command(t, "", "console", "stick", "--socket", socket); r != (result{3, "", want}) {
		t.Errorf("unplugged at startup: got %+v, want exit 3 and %q", r, want)
	}
}

// The console survives SIGPIPE, which it gets when it writes to the socket of a restarting agent.
func TestConsoleOutlivesSIGPIPE(t *testing.T) {
	d := startConsole(t, &controltest.Agent{})
	raised := make(chan os.Signal, 1)
	signal.Notify(raised, syscall.SIGPIPE)
	defer signal.Stop(raised)
	if err := syscall.Kill(os.Getpid(), syscall.SIGPIPE); err != nil {
		t.Fatal(err)
	}
	wait.Receive(t, "the signal", raised)
	d.types("\x01\x1c")
	d.sees("break sent")
	d.types("\x01\x18")
	d.wantExit(0)
}

func TestConsoleLog(t *testing.T) {
	agent := &controltest.Agent{}
	path := filepath.Join(t.TempDir(), "log")
	d := startConsole(t, agent, "--log", path)
	d.types("\x1b[1mraw\r\n")
	d.sees("\x1b[1mraw\r\n")
	d.types("\x01\x18")
	d.wantExit(0)

	d = startConsole(t, agent, "--log", path, "--timestamps", "--take") // the owner may not have ended the last session yet
	d.types("one\r\ntwo")
	d.sees("two")
	if !regexp.MustCompile(`shows help\r\n\[\d\d:\d\d:\d\d\.\d{3}\] one\r\n\[[\d:.]+\] two$`).Match(d.all) {
		t.Errorf("the screen shows %q, want a timestamp on each line", d.all)
	}
	agent.Opened()[0].Lose()
	d.sees("*** gap")
	d.types("\x01\x18")
	d.wantExit(0)

	const at = `\[\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}\] `
	log, err := os.ReadFile(path)
	if want := "^\x1b\\[1mraw\r\n" + at + "one\r\n" + at + "two\r\n(.*\n)*" + at + `\*\*\* gap: `; err != nil || !regexp.MustCompile(want).Match(log) {
		t.Errorf("read the log: got %q, %v; want a match for %q", log, err, want)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("stat the log: got %v, %v; want mode 0600", info, err)
	}
}

// If the log file cannot be opened, the console exits without opening the device. If the disk is full, logging
// stops but the console keeps running.
func TestConsoleLogFails(t *testing.T) {
	agent := &controltest.Agent{Open: func() io.ReadWriteCloser {
		host, device := net.Pipe()
		go io.Copy(device, device)
		return host
	}}
	r := command(t, "", "console", "stick", "--log", t.TempDir(), "--socket", serve(t, agent))
	if r.code != 1 || !strings.Contains(r.err, "is a directory; pass a writable file to --log") || len(agent.Opened()) > 0 {
		t.Errorf("--log with a directory: got %+v and %d opens, want exit 1 with advice and no opens", r, len(agent.Opened()))
	}

	d := startConsole(t, agent, "--log", "/dev/full")
	d.types("one")
	d.sees("*** write log \"/dev/full\": no space left on device")
	d.types("two")
	d.sees("two")
	d.types("\x01\x18")
	d.wantExit(1)
}

// TestConsoleMaps checks --omap and --imap with an echoing device. The log shows the bytes that the device
// received, and the screen shows them with the input map applied.
func TestConsoleMaps(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	d := startConsole(t, &controltest.Agent{}, "--omap", "crlf", "--imap", "lfcrlf", "--log", path)
	d.types("one\rtwo")
	d.sees("one\r\ntwo")
	d.types("\x01\x18")
	d.wantExit(0)
	if log, err := os.ReadFile(path); string(log) != "one\ntwo" {
		t.Errorf("read the log: got %q, %v; want %q", log, err, "one\ntwo")
	}
	for _, wrong := range []string{"--imap=crhex", "--omap=crlf,igncr", "--char-delay=-1ms", "--line-delay=-1s", "--line-delay=5"} {
		if r := command(t, "", "console", "stick", wrong); r.code != 2 {
			t.Errorf("%s: got %+v, want exit 2", wrong, r)
		}
	}
}

// During a --line-delay pause, the console still shows output, handles command keys and can quit. If the device
// becomes unavailable, the rest of the pasted text is discarded.
func TestConsolePauses(t *testing.T) {
	agent := &controltest.Agent{}
	d := startConsole(t, agent, "--line-delay", "1h")
	d.types("one\r" + strings.Repeat("late\r", 2000))
	d.sees("one\r")

	d.types("\x01\x1c")
	d.sees("what you typed is still being sent")
	d.types("\x03")
	d.sees("stopped: 10 kB that you typed were not sent")

	d.types("late")
	wait.For(t, "the count of sent bytes, which their echo can overtake", func() error {
		d.types("\x01\x16")
		d.sees("4 B received")
		if !strings.Contains(string(d.all), " 4 B sent") {
			return fmt.Errorf("the screen has %q", d.all)
		}
		return nil
	})

	agent.Refuse(unplugged())
	agent.EndSessions(session.CloseError{Code: session.CodeGone, Text: "unplugged"})
	d.sees("waiting for it")
	agent.Refuse(nil)
	d.sees("5 B that you typed did not reach it")

	d.types("late\x01\x18")
	d.sees("stopped: 4 B that you typed were not sent")
	d.wantExit(0)
	if strings.Contains(string(d.all), "late") || len(agent.Opened()[0].Requests()) > 0 {
		t.Errorf("the device got the requests %v and the screen shows %q, want no requests and no echo of discarded input", agent.Opened()[0].Requests(), d.all)
	}
}

// The console stops sending pasted text when the connection breaks. Otherwise, the lines sent during the outage
// would arrive in a burst, and a slow device would drop some of them and execute the rest.
func TestConsoleStopsAPasteAtABreak(t *testing.T) {
	socket, cut := relay(t, serve(t, &controltest.Agent{}))
	d := startConsole(t, &controltest.Agent{}, "--line-delay", "1h", "--socket", socket)
	d.types("one\rlate\r")
	d.sees("one\r")
	cut()
	d.sees("the connection to the device is broken; trying again. What you type is waiting")

	// A pause of this process breaks the connection too, so the paste may have stopped before the echo arrived.
	const stopped = "stopped: 5 B that you typed were not sent"
	if !strings.Contains(string(d.all), stopped) {
		d.sees(stopped)
	}
	d.types("\x01\x18")
	d.wantExit(0)
}

// relay returns a Unix socket that forwards connections to another socket. Calling cut closes it and all of its
// connections.
func relay(t *testing.T, to string) (socket string, cut func()) {
	t.Helper()
	socket = to + "2"
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cut := context.WithCancel(t.Context())
	context.AfterFunc(ctx, func() { listener.Close() })

	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("unix", to)
			if err != nil {
				near.Close()
				continue
			}
			context.AfterFunc(ctx, func() { near.Close(); far.Close() })
			go io.Copy(near, far)
			go io.Copy(far, near)
		}
	}()
	return socket, cut
}

// The --linger timer starts only after the last --line-delay pause.
func TestConsolePipeWithPauses(t *testing.T) {
	const want = "a\rb\rc\r"
	host, device := net.Pipe()
	got := make(chan []byte, 1)
	go func() {
		data, _ := io.ReadAll(io.LimitReader(device, int64(len(want))))
		got <- data
	}()
	socket := serve(t, &controltest.Agent{Open: func() io.ReadWriteCloser { return host }})
	r := command(t, "a\nb\nc\n", "console", "stick", "--omap=lfcr", "--line-delay=30ms", "--linger=1ms", "--socket", socket)
	_ = device.SetReadDeadline(time.Now().Add(wait.Limit))
	if data := wait.Receive(t, "the received data", got); r.code != 0 || string(data) != want {
		t.Errorf("the device got %q, want %q and exit 0; result: %+v", data, want, r)
	}
}

func TestConsoleEscape(t *testing.T) {
	d := startConsole(t, &controltest.Agent{}, "--escape", "ctrl-t")
	if !strings.Contains(string(d.all), "Ctrl-T Ctrl-X quits, Ctrl-T Ctrl-H shows help") {
		t.Errorf("the screen shows %q, want a banner that names Ctrl-T", d.all)
	}

	for _, step := range []struct{ keys, says string }{
		{"\x01\x18\x14\x14", "\x01\x18\x14"},
		{"\x14\x01", "DTR is off"},
		{"\x14?", "Ctrl-T Ctrl-A   toggle DTR"},
		{"", "Ctrl-T Ctrl-T   send Ctrl-T"},
	} {
		d.types(step.keys)
		d.sees(step.says)
	}
	d.types("\x14\x18")
	d.wantExit(0)

	for _, wrong := range []string{"", "ctrl-", "ctrl-m", "^c", "ctrl-1", "alt-a", "ab", "ä"} {
		if r := command(t, "", "console", "stick", "--escape", wrong); r.code != 2 || !strings.Contains(r.err, "such as ctrl-t") {
			t.Errorf("--escape %q: got %+v, want exit 2 and an example", wrong, r)
		}
	}
}
