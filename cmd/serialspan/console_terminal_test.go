package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.bug.st/serial"
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal/terminaltest"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/tests/wait"
)

// consoleFixture is a terminal that runs a console. Its screen shows both device output and console messages.
type consoleFixture struct {
	t       *testing.T
	agent   *controltest.Agent
	socket  string
	person  *os.File
	program *os.File
	before  unix.Termios
	cancel  context.CancelFunc
	ended   chan int
	failed  buffer // a copy of the console's stderr
	seen    []byte
	all     []byte // everything that was ever on the screen
}

// startConsole starts a console on a real terminal.
func startConsole(t *testing.T, agent *controltest.Agent, args ...string) *consoleFixture {
	t.Helper()
	socket := serve(t, agent)
	d := &consoleFixture{t: t, agent: agent, socket: socket, ended: make(chan int, 1)}
	d.person, d.program = terminaltest.Open(t)
	d.before = terminaltest.Settings(t, d.program)
	ctx, cancel := context.WithCancel(t.Context())
	d.cancel = cancel
	go func() {
		a := &app{in: d.program, out: d.program, err: io.MultiWriter(d.program, &d.failed)}
		d.ended <- a.run(ctx, append([]string{"console", "stick", "--socket", socket}, args...))
	}()
	d.sees("shows help\r\n")
	return d
}

func (d *consoleFixture) types(keys string) {
	d.t.Helper()
	if _, err := io.WriteString(d.person, keys); err != nil {
		d.t.Fatal(err)
	}
}

// sees reads the screen until want appears after the previous match.
func (d *consoleFixture) sees(want string) {
	d.t.Helper()
	_ = d.person.SetReadDeadline(time.Now().Add(wait.Limit))
	buf := make([]byte, 1000)
	for {
		if at := bytes.Index(d.seen, []byte(want)); at >= 0 {
			d.seen = d.seen[at+len(want):]
			return
		}
		n, err := d.person.Read(buf)
		if err != nil {
			d.t.Fatalf("%q is not on the screen after %q: %v", want, d.seen, err)
		}
		d.seen = append(d.seen, buf[:n]...)
		d.all = append(d.all, buf[:n]...)
	}
}

// wantExit waits for the console to exit, and checks the exit code and that the terminal settings were restored.
func (d *consoleFixture) wantExit(code int) {
	d.t.Helper()
	if have := wait.Receive(d.t, "the exit code", d.ended); have != code {
		d.t.Errorf("exit %d, want %d", have, code)
	}
	if now := terminaltest.Settings(d.t, d.program); now != d.before {
		d.t.Errorf("terminal settings were not restored: got %+v, want %+v", now, d.before)
	}
	d.program.Close() // stops the reading goroutine
}

// Each command key sends the corresponding request to the device.
func TestConsoleCommands(t *testing.T) {
	d := startConsole(t, &controltest.Agent{})
	for _, step := range []struct{ keys, says string }{
		{"\x01\x15", "line settings are 230400n81"},
		{"\x01\x04\x01\x04", "line settings are 57600n81"},
		{"\x01\x19", "57600o81"},
		{"\x01\x09", "57600o71"},
		{"\x01\x0a", "57600o72"},
		{"\x01\x06", "57600o72/rtscts"},
		{"\x01\x02", "baud rate or line settings: "},
		{"96x\x7f00e71\r", "line settings are 9600e71\r\n"},
		{"\x01\x02fast\r", "invalid line settings"},
		{"\x01\x02300\x1b", "nothing was done"},
		{"\x01\x02\r", "nothing was done"},
		{"\x01\x14", "DTR is off"},
		{"\x01\x07", "RTS is off"},
		{"\x01\x14", "DTR is on"},
		{"\x01\x1c", "break sent"},
		{"\x01\x16", "9600e71, DTR on, RTS off, CTS on, DSR off, DCD off, RI off; open for"},
		{"typed", "typed"},
	} {
		d.types(step.keys)
		d.sees(step.says)
	}

	if have, want := strings.Join(d.agent.Opened()[0].Requests(), " "),
		"230400n81 115200n81 57600n81 57600o81 57600o71 57600o72 57600o72/rtscts 9600e71 modem modem modem break break"; have != want {
		t.Errorf("the device got the requests %q, want %q", have, want)
	}

	d.types("\x01\x18")
	d.wantExit(0)
}

// The console reports gaps and changes made by other users. It does not report its own changes a second time.
func TestConsoleNotes(t *testing.T) {
	d := startConsole(t, &controltest.Agent{Share: true})
	d.types("some")
	d.sees("some")

	other, err := client.New(client.Config{Socket: d.socket}).OpenPort(t.Context(), "stick", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	d.sees("*** also in use by: server\r\n")
	if err := other.SetMode(&serial.Mode{BaudRate: 300}); err != nil {
		t.Fatal(err)
	}
	d.sees("*** line settings changed from 115200n81 to 300n81\r\n")
	other.Close()
	d.sees("*** the previous warning no longer applies\r\n")

	d.agent.Opened()[0].Lose()
	d.sees("\r\n*** gap: an unknown number of bytes from the device were lost, after byte 4 of its output\r\n")
	d.types("\x01\x16")
	d.sees("1 gaps, 0 B lost or more")

	d.types("\x01\x15\x01?")
	d.sees("Ctrl-A Ctrl-X   quit")
	d.types("\x01\x18")
	d.wantExit(0)
	if said := d.failed.String(); strings.Contains(said, "to 600n81") {
		t.Errorf("the console reported its own change as an external one: %q", said)
	}
}

// If the device rejects a command, the console reports the error and keeps running.
func TestConsoleRefuses(t *testing.T) {
	d := startConsole(t, &controltest.Agent{NoBreak: errors.New("no\x1b lines")})
	d.types("\x01\x1c")
	d.sees("*** send break to device \"stick\": the device did not apply the request: ")
	d.sees("no  lines")
	d.types("more")
	d.sees("more")
	d.types("\x01\x18")
	d.wantExit(0)
}

// A file is sent to the device unchanged, including any Ctrl-A bytes.
func TestConsoleSendsFile(t *testing.T) {
	got := make(chan []byte, 1)
	agent := &controltest.Agent{Open: func() io.ReadWriteCloser {
		host, device := net.Pipe()
		go func() {
			data, _ := io.ReadAll(device)
			got <- data
		}()
		return host
	}}

	sent := make([]byte, 100<<10)
	rand.NewChaCha8([32]byte{3}).Read(sent)
	path := filepath.Join(t.TempDir(), "firm ware.bin")
	if err := os.WriteFile(path, sent, 0o600); err != nil {
		t.Fatal(err)
	}

	d := startConsole(t, agent)
	d.types("\x01\x13")
	d.sees("file to send: ")
	d.types(path + "\r")
	d.sees("*** sent firm ware.bin: 102 kB in ")

	d.types("\x01\x13" + path + "x\r")
	d.sees("no such file")
	d.types("\x01\x13/dev/null\r")
	d.sees("not a regular file")

	d.types("after\x01\x16")
	d.sees("102 kB sent")
	d.types("\x01\x18")
	d.wantExit(0)

	d.agent.Close() // closes the port
	if data := wait.Receive(t, "the received data", got); !bytes.Equal(data, append(sent, "after"...)) {
		t.Errorf("the device got %d bytes, not those of the file", len(data))
	}
}

// If the device stops accepting data during a file transfer, the user can still cancel with Ctrl-C or quit.
func TestConsoleFileAborted(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(path, make([]byte, 200<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, quits := range []bool{false, true} {
		device := &slow{taken: make(chan struct{}), closed: make(chan struct{})}
		d := startConsole(t, &controltest.Agent{Open: func() io.ReadWriteCloser { return device }})
		d.types("\x01\x13" + path + "\r")
		wait.Receive(t, "the first write", device.taken)
		d.types("\x01\x1cx")
		d.sees("a file is being sent; Ctrl-C stops it")
		if !quits {
			d.types("\x03")
			d.sees("*** stopped: ")
		}
		d.types("\x01\x18")
		d.wantExit(0)
	}
}

// slow is a device whose reads and writes block until it is closed.
type slow struct{ taken, closed chan struct{} }

func (s *slow) Read([]byte) (int, error) {
	<-s.closed
	return 0, io.EOF
}

func (s *slow) Write([]byte) (int, error) {
	select {
	case <-s.taken:
	default:
		close(s.taken)
	}
	<-s.closed
	return 0, net.ErrClosed
}

func (s *slow) Close() error {
	select {
	case <-s.closed:
	default:
		close(s.closed)
	}
	return nil
}

// The console restores the terminal settings however it exits.
func TestConsoleRestoresTerminal(t *testing.T) {
	t.Run("signal", func(t *testing.T) {
		d := startConsole(t, &controltest.Agent{})
		d.cancel() // simulates SIGTERM
		d.wantExit(0)
	})

	t.Run("device lost", func(t *testing.T) {
		d := startConsole(t, &controltest.Agent{})
		d.types("so far")
		d.sees("so far")
		d.agent.EndSessions(session.CloseError{Code: session.CodeRemoved, Text: "attic"})
		d.wantExit(4)
		if want := "serialspan: device \"stick\": host was removed from the cluster: attic\n"; !strings.HasSuffix(d.failed.String(), want) {
			t.Errorf("stderr is %q, want the suffix %q", d.failed.String(), want)
		}
	})

	t.Run("question open", func(t *testing.T) {
		d := startConsole(t, &controltest.Agent{})
		d.types("\x01\x02960")
		d.sees("960")
		d.types("\x01\x18")
		d.wantExit(0)
	})
}
