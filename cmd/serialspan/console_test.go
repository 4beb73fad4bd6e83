package main

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/demo"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal/terminaltest"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/tests/wait"
)

// stickAgent returns a fake agent whose devices are simulated sticks.
func stickAgent() *controltest.Agent {
	agent := &controltest.Agent{}
	agent.Open = func() io.ReadWriteCloser {
		host, stick := net.Pipe()
		go demo.ServeStick(context.Background(), stick) // until the port is closed
		return host
	}
	return agent
}

func TestConsolePipe(t *testing.T) {
	socket := serve(t, stickAgent())
	r := command(t, "PING 1\nECHO \x01\x18x\nID\n", "console", "stick", "--linger", "5s", "--socket", socket)
	if want := "PONG 1\r\n\x01\x18x\r\nID SerialSpan simulated stick 1\r\n"; r.code != 0 || r.out != want {
		t.Errorf("console: got %+v, want exit 0 and the output %q", r, want)
	}
}

// echoed sends text through a console to an echoing device. It closes the console's input once the whole echo has
// arrived.
func echoed(t *testing.T, socket, device, text string) result {
	t.Helper()
	in, typed := io.Pipe()
	shown, out := io.Pipe()
	wait.CloseIfHung(t, "the output", shown)
	var said buffer
	ended := make(chan int, 1)
	go func() {
		defer out.Close()
		defer in.Close()
		ended <- (&app{in: in, out: out, err: &said}).run(t.Context(), []string{"console", device, "--linger", "100ms", "--socket", socket})
	}()
	io.WriteString(typed, text)
	echo, _ := io.ReadAll(io.LimitReader(shown, int64(len(text))))
	typed.Close()
	rest, _ := io.ReadAll(shown)
	return result{wait.Receive(t, "the exit code", ended), string(echo) + string(rest), said.String()}
}

func TestConsoleTerminal(t *testing.T) {
	socket := serve(t, stickAgent())
	person, program := terminaltest.Open(t)
	wait.CloseIfHung(t, "the terminal", person)
	before := terminaltest.Settings(t, program)
	var out buffer
	ended := make(chan int, 1)
	go func() {
		a := &app{in: program, out: program, err: &out}
		ended <- a.run(t.Context(), []string{"console", "stick", "--echo", "--socket", socket})
	}()

	io.WriteString(person, "PING hello\r")
	screen := expect(t, person, "PONG hello\r\n")
	if !strings.Contains(screen, "PING hello\r\n") {
		t.Errorf("no echo of what was typed in %q", screen)
	}

	io.WriteString(person, "\x01\x16\x01?ID\r") // show the status and the help, then send a command
	expect(t, person, "ID SerialSpan simulated stick 1\r\n")

	io.WriteString(person, "\x01\x18")
	if code := wait.Receive(t, "the exit code", ended); code != 0 {
		t.Errorf("exit code is %d, want 0", code)
	}
	if after := terminaltest.Settings(t, program); after != before {
		t.Error("the terminal settings were not restored")
	}
	for _, want := range []string{"Ctrl-A Ctrl-X quits", "*** stick: resolve", "11 B sent", "115200n81, DTR on, RTS on, CTS on", "***   Ctrl-A Ctrl-S   send"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("stderr lacks %q: %q", want, out.String())
		}
	}
}

// expect reads until want appears, and returns everything that it read.
func expect(t *testing.T, r io.Reader, want string) string {
	t.Helper()
	var seen []byte
	buf := make([]byte, 1000)
	for !bytes.Contains(seen, []byte(want)) {
		n, err := r.Read(buf)
		if err != nil {
			t.Fatalf("read %q, then %v; want %q", seen, err, want)
		}
		seen = append(seen, buf[:n]...)
	}
	return string(seen)
}

func TestConsoleInterrupted(t *testing.T) {
	socket := serve(t, stickAgent())
	person, program := terminaltest.Open(t)
	wait.CloseIfHung(t, "the terminal", person)
	before := terminaltest.Settings(t, program)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan int, 1)
	go func() {
		a := &app{in: program, out: program, err: io.Discard}
		ended <- a.run(ctx, []string{"console", "stick", "--socket", socket})
	}()

	io.WriteString(person, "PING\r")
	expect(t, person, "PONG\r\n")

	cancel()
	if code := wait.Receive(t, "the exit code", ended); code != 0 {
		t.Errorf("exit code is %d, want 0", code)
	}
	if after := terminaltest.Settings(t, program); after != before {
		t.Error("the terminal settings were not restored")
	}
	program.Close() // stops the reading goroutine
}

// A console that is blocked writing to a full terminal still restores the terminal settings when it is stopped.
func TestConsoleStuckTerminal(t *testing.T) {
	agent := &controltest.Agent{}
	agent.Open = func() io.ReadWriteCloser { return flood{make(chan struct{})} }
	socket := serve(t, agent)
	person, program := terminaltest.Open(t)
	wait.CloseIfHung(t, "the terminal", person)
	before := terminaltest.Settings(t, program)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan int, 1)
	go func() {
		a := &app{in: program, out: program, err: io.Discard}
		ended <- a.run(ctx, []string{"console", "stick", "--socket", socket})
	}()

	expect(t, person, "xxxx") // stop reading here, so that the terminal's buffer fills up
	cancel()
	if code := wait.Receive(t, "the exit code", ended); code != 0 {
		t.Errorf("exit code is %d, want 0", code)
	}
	if after := terminaltest.Settings(t, program); after != before {
		t.Error("the terminal settings were not restored")
	}
	program.Close() // stops the reading and writing goroutines
}

// flood is a device that sends data continuously.
type flood struct{ closed chan struct{} }

func (f flood) Read(p []byte) (int, error) {
	select {
	case <-f.closed:
		return 0, io.EOF
	default:
		return copy(p, bytes.Repeat([]byte("x"), 4096)), nil
	}
}

func (flood) Write(p []byte) (int, error) { return len(p), nil }

func (f flood) Close() error {
	select {
	case <-f.closed:
	default:
		close(f.closed)
	}
	return nil
}
