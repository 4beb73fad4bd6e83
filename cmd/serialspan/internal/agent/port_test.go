package agent_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.bug.st/serial"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/demo"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/wait"
)

// consumerOf starts a second agent on loopback that joins the first.
func consumerOf(t *testing.T, edge *loopbackFixture) *loopbackFixture {
	t.Helper()
	c := newLoopbackFixture(t, fmt.Sprintf("node: {name: desk, state_dir: $DIR/state}\nmesh: {listen: '127.0.0.1:0', lan: false}\ncontrol: {socket: $DIR/s}\ncluster: {join: ['%s']}\n", edge.Status().Listen))
	secret, err := os.ReadFile(filepath.Join(edge.dir, "cluster.secret"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(c.dir, "cluster.secret"), secret, 0o600); err != nil {
		t.Fatal(err)
	}
	c.machine = "another machine"
	c.start()
	wait.Until(t, "the consumer to resolve the stick", func() bool {
		_, err := c.Resolve("stick")
		return err == nil
	})
	return c
}

// ttyStick creates a PTY served by a simulated stick, and returns its path.
func ttyStick(t *testing.T) string {
	t.Helper()
	master, slave, err := publish.OpenSimulatedPTY()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- demo.ServeStick(ctx, master) }()
	t.Cleanup(func() {
		cancel()
		wait.Receive(t, "the server to end", served)
	})
	return slave
}

const stickRule = "devices: {publish: listed, rules: [{match: {path: %s}, name: stick, line: 9600n81%s}]}\n"

// pinnedPort adds simulated modem lines to a port, and records every change of line settings, modem lines and
// break.
type pinnedPort struct {
	publish.Port
	mu      sync.Mutex
	line    line.Settings
	on      line.ModemLines
	history []string
}

func (p *pinnedPort) note(format string, args ...any) {
	p.history = append(p.history, fmt.Sprintf(format, args...))
}

func (p *pinnedPort) happened() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := strings.Join(p.history, ", ")
	p.history = nil
	return h
}

func (p *pinnedPort) SetLine(s line.Settings) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.Baud > 460800 {
		return errors.New("invalid argument")
	}
	p.line = s
	p.note("%v", s)
	return nil
}

func (p *pinnedPort) Line() line.Settings {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.line
}

func (p *pinnedPort) SetModem(mask, on line.ModemLines) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.on = p.on&^mask | on&mask
	p.note("%v", p.on&line.ModemOutputs)
	return nil
}

func (p *pinnedPort) SetBreak(to line.Drive) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.note("break %v", to)
	return nil
}

func (p *pinnedPort) Modem() (line.ModemLines, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.on, nil
}

func (p *pinnedPort) WatchModem(ctx context.Context, changed func(line.ModemLines)) error {
	on, _ := p.Modem()
	changed(on)
	<-ctx.Done()
	return nil
}

// pinnedStick starts an agent whose stick has modem lines.
func pinnedStick(t *testing.T) (*loopbackFixture, *pinnedPort) {
	t.Helper()
	f := newLoopbackFixture(t, base+fmt.Sprintf(stickRule, stickPath, ""))
	port := &pinnedPort{on: line.ModemOutputs | line.CTS}
	f.exists = func(path string) bool { return path == stickPath }
	f.open = func(spec publish.PortSpec) (publish.Port, error) {
		e, err := newEcho(spec)
		port.Port, port.line = e, spec.Line
		return port, err
	}
	f.start()
	wait.Until(t, "the stick is published", f.available("stick"))
	return f, port
}

func (f *loopbackFixture) available(name string) func() bool {
	return func() bool {
		found, err := f.Resolve(name)
		return err == nil && found.Device.State == client.DeviceAvailable
	}
}

// ask writes a line and reads one.
func ask(t *testing.T, p serial.Port, question string) string {
	t.Helper()
	if _, err := io.WriteString(p, question+"\n"); err != nil {
		t.Fatal(err)
	}
	answer, err := bufio.NewReader(p).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(answer)
}

// A program uses a simulated stick through two agents that are connected over loopback.
func TestPortAcrossAgents(t *testing.T) {
	edge := newLoopbackFixture(t, base+fmt.Sprintf(stickRule, ttyStick(t), ", hold: 5m")) // with this hold time, only Close can release the stick before the test times out
	edge.start()
	desk := consumerOf(t, edge)

	var port serial.Port
	port, err := desk.ctl.OpenPort(t.Context(), "stick", client.PortOptions{Mode: &serial.Mode{BaudRate: 57600}, Owner: "garage"})
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the port", port)
	defer port.Close()
	if a := ask(t, port, "PING hello"); a != "PONG hello" {
		t.Errorf("the response is %q, want PONG hello", a)
	}
	wait.Until(t, "the stick is in use", func() bool {
		s, err := desk.Resolve("stick")
		return err == nil && s.Device.State == client.DeviceInUse
	})

	// Echo 200 KB, which is more than any buffer along the path holds.
	sent := []byte("ECHO " + strings.Repeat(strings.Repeat("x", 1000)+"\nECHO ", 200))
	sent = sent[:len(sent)-len("ECHO ")]
	wrote := make(chan error, 1)
	go func() {
		_, err := port.Write(sent)
		wrote <- err
	}()
	want := bytes.ReplaceAll(bytes.ReplaceAll(sent, []byte("ECHO "), nil), []byte("\n"), []byte("\r\n"))
	have := make([]byte, len(want))
	if _, err := io.ReadFull(port, have); err != nil || !bytes.Equal(have, want) {
		t.Errorf("the echo differs from the data that was sent (read error: %v)", err)
	}
	if err := errors.Join(wait.Receive(t, "the write", wrote), port.Drain()); err != nil {
		t.Error(err)
	}

	if err := port.SetMode(&serial.Mode{BaudRate: 230400, DataBits: 8, StopBits: serial.TwoStopBits}); err != nil {
		t.Error(err)
	}
	if err := port.SetDTR(true); !errors.Is(err, client.Unsupported) {
		t.Errorf("SetDTR on a PTY: got %v, want Unsupported", err)
	}
	if _, err := port.GetModemStatusBits(); !errors.Is(err, client.Unsupported) {
		t.Errorf("GetModemStatusBits on a PTY: got %v, want Unsupported", err)
	}

	if err := port.Close(); err != nil {
		t.Error(err)
	}
	wait.Until(t, "the stick is free again", desk.available("stick"))
}

// Each valid serial.Mode is applied to the device. An invalid one fails with the matching error code of
// go.bug.st/serial.
func TestPortModes(t *testing.T) {
	f, device := pinnedStick(t)
	var events []client.PortEvent
	var mu sync.Mutex
	port, err := f.ctl.OpenPort(t.Context(), "stick", client.PortOptions{
		Mode:  &serial.Mode{BaudRate: 19200, DataBits: 7, Parity: serial.EvenParity, InitialStatusBits: &serial.ModemOutputBits{RTS: true}},
		Event: func(e client.PortEvent) { mu.Lock(); defer mu.Unlock(); events = append(events, e) },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	if h := device.happened(); h != "19200e71, rts" {
		t.Errorf("the open applied %q, want 19200e71 and rts", h)
	}

	for _, test := range []struct {
		mode serial.Mode
		want string
		code serial.PortErrorCode
	}{
		{serial.Mode{}, "9600n81", 0},
		{serial.Mode{BaudRate: 115200, DataBits: 8, Parity: serial.OddParity}, "115200o81", 0},
		{serial.Mode{BaudRate: 300, DataBits: 7, Parity: serial.MarkParity, StopBits: serial.TwoStopBits}, "300m72", 0},
		{serial.Mode{BaudRate: 250000, DataBits: 6, Parity: serial.SpaceParity}, "250000s61", 0},
		{serial.Mode{BaudRate: 50, DataBits: 5, StopBits: serial.OnePointFiveStopBits}, "50n51.5", 0},
		{serial.Mode{BaudRate: -1}, "", serial.InvalidSpeed},
		{serial.Mode{DataBits: 9}, "", serial.InvalidDataBits},
		{serial.Mode{Parity: 9}, "", serial.InvalidParity},
		{serial.Mode{StopBits: 9}, "", serial.InvalidStopBits},
		{serial.Mode{StopBits: serial.OnePointFiveStopBits}, "", serial.InvalidStopBits},
		{serial.Mode{BaudRate: 921600}, "", serial.InvalidSpeed}, // rejected by the driver
		{serial.Mode{BaudRate: 9600}, "9600n81", 0},
	} {
		err := port.SetMode(&test.mode)
		have := device.happened()
		if test.want != "" {
			if err != nil || have != test.want || port.Line().String() != test.want {
				t.Errorf("SetMode(%+v) returned %v, applied %q and reports %v; want %q", test.mode, err, have, port.Line(), test.want)
			}
			continue
		}

		e, ok := errors.AsType[interface {
			error
			Code() serial.PortErrorCode
		}](err)
		if !ok || e.Code() != test.code || have != "" {
			t.Errorf("SetMode(%+v) returned %v and applied %q; want code %v and no change", test.mode, err, have, test.code)
		}
	}

	if err := errors.Join(port.SetDTR(true), port.SetRTS(false), port.Break(time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if h := device.happened(); h != "dtr+rts, dtr, break on, break off" {
		t.Errorf("the device recorded %q, want dtr+rts, dtr, break on, break off", h)
	}
	bits, err := port.GetModemStatusBits()
	if err != nil || *bits != (serial.ModemStatusBits{CTS: true}) {
		t.Errorf("GetModemStatusBits returned %+v, %v; want only CTS", bits, err)
	}

	mu.Lock()
	defer mu.Unlock()
	lines := 0
	for _, e := range events {
		if e.Kind == client.PortLine {
			lines++
		}
	}
	if lines < 5 {
		t.Errorf("got %d line settings events, want at least 5: %+v", lines, events)
	}
}

// Read timeouts, ResetInputBuffer and Close behave as in go.bug.st/serial.
func TestPortRead(t *testing.T) {
	f, _ := pinnedStick(t)
	port, err := f.ctl.OpenPort(t.Context(), "stick", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the port", port)
	defer port.Close()

	buf := make([]byte, 100)
	for _, timeout := range []time.Duration{0, 20 * time.Millisecond} {
		if err := port.SetReadTimeout(timeout); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if n, err := port.Read(buf); n != 0 || err != nil || time.Since(began) < timeout {
			t.Errorf("Read with timeout %v returned %d, %v after %v; want 0, nil after the timeout", timeout, n, err, time.Since(began))
		}
	}
	if err := port.SetReadTimeout(-2); err == nil {
		t.Error("SetReadTimeout accepted -2 ns")
	}

	port.SetReadTimeout(serial.NoTimeout)
	port.Write([]byte("stale"))
	if _, err := io.ReadFull(port, buf[:1]); err != nil { // wait until the echo starts to arrive
		t.Fatal(err)
	}
	if err := port.ResetInputBuffer(); err != nil {
		t.Fatal(err)
	}
	port.Write([]byte("fresh"))
	if n, err := io.ReadFull(port, buf[:5]); err != nil || string(buf[:n]) != "fresh" {
		t.Errorf("read after the purge: got %q, %v; want fresh", buf[:n], err)
	}
	if n, err := port.Read(nil); n != 0 || err != nil {
		t.Errorf("Read(nil) returned %d, %v; want 0, nil", n, err)
	}

	failed := make(chan error, 1)
	go func() {
		_, err := port.Read(buf)
		failed <- err
	}()
	port.Close()
	if err := wait.Receive(t, "the read", failed); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Read interrupted by Close: got %v, want ErrClosed", err)
	}
	if _, err := port.Write(buf); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Write after Close: got %v, want ErrClosed", err)
	}
	if err := port.Drain(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Drain after Close: got %v, want ErrClosed", err)
	}
	if err := port.Close(); err != nil {
		t.Errorf("second Close: %v", err)
	}
}

// A device that accepts no data blocks Write, but not ResetOutputBuffer or Close.
func TestPortStuckDevice(t *testing.T) {
	t.Run("PTY and control socket", func(t *testing.T) {
		edge := newLoopbackFixture(t, base+fmt.Sprintf(stickRule, tty(t), ""))
		edge.start()
		wait.Until(t, "the stick is published", edge.available("stick"))
		port, err := edge.ctl.OpenPort(t.Context(), "stick", client.PortOptions{})
		if err != nil {
			t.Fatal(err)
		}
		wait.CloseIfHung(t, "the port", port)

		half, wrote := overfill(port)
		wait.Receive(t, "half of the bytes to be written", half)
		purgeUntilWritten(t, port, wrote)
		closed := make(chan error, 1)
		go func() { closed <- port.Close() }()
		wait.Receive(t, "Close to return", closed)
	})

	t.Run("virtual time", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := newClusterFixture(t, meshtest.Link{})
			stick := &flakyStick{}
			stick.stopped.Store(true)
			edge := f.start(&node{name: "edge", open: func(spec publish.PortSpec) (publish.Port, error) {
				port, err := newEcho(spec)
				return &stoppablePort{Port: port, stick: stick}, err
			}})
			f.net.WaitFor(5*time.Second, "the stick to be published", edge.resolves("edge-stick"))
			port, err := edge.use(t.Context(), "edge-stick")
			if err != nil {
				t.Fatal(err)
			}

			_, wrote := overfill(port)
			time.Sleep(time.Second)
			if len(wrote) > 0 {
				t.Error("the writes finished although the device is stuck")
			}
			purgeUntilWritten(t, port, wrote)
			if _, err := port.Write([]byte("x")); err != nil { // Close waits for this byte
				t.Fatal(err)
			}

			began := time.Now()
			port.Close()
			if took := time.Since(began); took > 2*time.Second {
				t.Errorf("Close took %v, want 2 s at most", took)
			}
		})
	})
}

// overfill writes 512 KiB in the background, which exceeds the flow control windows. It closes half after 256 KiB,
// and sends the final byte count on wrote.
func overfill(port *client.Port) (half chan struct{}, wrote chan int) {
	half, wrote = make(chan struct{}), make(chan int, 1)
	go func() {
		total := 0
		chunk := make([]byte, 64<<10)
		for range 8 {
			n, err := port.Write(chunk)
			total += n
			if err != nil {
				break
			}
			if total == 256<<10 {
				close(half)
			}
		}
		wrote <- total
	}()
	return half, wrote
}

// purgeUntilWritten purges the port's output until the writes of overfill have ended.
func purgeUntilWritten(t *testing.T, port *client.Port, wrote <-chan int) {
	t.Helper()
	wait.Until(t, "the writes to end", func() bool {
		if err := port.ResetOutputBuffer(); err != nil {
			port.Close()
			t.Fatal(err)
		}
		return len(wrote) > 0
	})
	if written := <-wrote; written != 512<<10 {
		t.Errorf("%d bytes were written, want 512 KiB", written)
	}
}

// Each kind of refused open returns the right error code, and advice on what to do.
func TestPortRefused(t *testing.T) {
	edge := newLoopbackFixture(t, base+fmt.Sprintf(stickRule, ttyStick(t), ", busy: refuse"))
	edge.start()
	wait.Until(t, "the stick is published", edge.available("stick"))
	open := func(name string, o client.PortOptions) error {
		p, err := edge.ctl.OpenPort(t.Context(), name, o)
		if err == nil {
			p.Close()
		}
		return err
	}

	holder, err := edge.ctl.OpenPort(t.Context(), "stick", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the holder", holder)
	defer holder.Close()

	for _, test := range []struct {
		name, device string
		options      client.PortOptions
		is           error
		code         serial.PortErrorCode
		says         string
	}{
		{"unknown", "stack", client.PortOptions{}, client.NotFound, serial.PortNotFound, "stack"},
		{"unknown owner", "stick", client.PortOptions{Owner: "attic"}, client.NotFound, serial.PortNotFound, "stick@attic"},
		{"two owners", "stick@garage", client.PortOptions{Owner: "attic"}, client.Invalid, 0, "attic"},
		{"busy", "stick", client.PortOptions{}, client.Busy, serial.PortBusy, "garage"},
		{"mode of a reader", "stick", client.PortOptions{ReadOnly: true, Mode: &serial.Mode{}}, client.Invalid, 0, "Mode"},
	} {
		err := open(test.device, test.options)
		if !errors.Is(err, test.is) || !strings.Contains(err.Error(), test.says) || !strings.Contains(err.Error(), "; ") {
			t.Errorf("%s: got %v, want %v with %q and a next step", test.name, err, test.is, test.says)
			continue
		}
		e, ok := errors.AsType[*client.PortError](err)
		if ok && e.Code() != test.code {
			t.Errorf("%s: error %q has code %v, want %v", test.name, err, e.Code(), test.code)
		}
		if !ok && test.is != client.Invalid {
			t.Errorf("%s: error %q is a %T, want a PortError", test.name, err, err)
		}
	}

	reader, err := edge.ctl.OpenPort(t.Context(), "stick", client.PortOptions{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the reader", reader)
	defer reader.Close()
	if a := ask(t, holder, "PING both"); a != "PONG both" {
		t.Errorf("the response is %q, want PONG both", a)
	}
	if a, err := bufio.NewReader(reader).ReadString('\n'); err != nil || a != "PONG both\r\n" {
		t.Errorf("the read-only port read %q, %v; want PONG both", a, err)
	}

	for what, err := range map[string]error{
		"write": func() error { _, err := reader.Write([]byte("x")); return err }(), "line": reader.SetMode(&serial.Mode{}),
		"DTR": reader.SetDTR(true), "break": reader.Break(time.Second), "purge": reader.ResetOutputBuffer(),
	} {
		if e, ok := errors.AsType[*client.PortError](err); !ok || e.Code() != serial.PermissionDenied {
			t.Errorf("%s on a read-only port: got %v, want PermissionDenied", what, err)
		}
	}

	if err := open("stick", client.PortOptions{Take: client.TakeForce}); err != nil {
		t.Errorf("open with TakeForce: %v", err)
	}
}

// If the agent stops and does not restart, operations on an open port fail with Stopping.
func TestPortAgentStops(t *testing.T) {
	f := newLoopbackFixture(t, base+fmt.Sprintf(stickRule, ttyStick(t), ", hold: 1s"))
	f.start()
	wait.Until(t, "the stick is published", f.available("stick"))
	port, err := f.ctl.OpenPort(t.Context(), "stick", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the port", port)
	defer port.Close()
	if a := ask(t, port, "PING x"); a != "PONG x" {
		t.Errorf("the response is %q, want PONG x", a)
	}

	f.stop()
	_, err = port.Read(make([]byte, 1))
	if e, ok := errors.AsType[*client.PortError](err); !ok || e.Code() != serial.PortClosed {
		t.Errorf("Read returned %v, want a PortError with PortClosed", err)
	}
	if !errors.Is(err, client.Stopping) || !strings.Contains(err.Error(), `"stick"`) {
		t.Errorf("Read returned %v, want Stopping with the device's name", err)
	}
	if _, err := port.Write([]byte("x")); !errors.Is(err, client.Stopping) {
		t.Errorf("Write returned %v, want Stopping", err)
	}
	if err := port.Drain(); !errors.Is(err, client.Stopping) {
		t.Errorf("Drain returned %v, want Stopping", err)
	}
}

// A port to a remote device survives a restart of the local agent without losing data.
func TestPortAgentRestarts(t *testing.T) {
	edge := newLoopbackFixture(t, base+fmt.Sprintf(stickRule, ttyStick(t), ""))
	edge.start()
	desk := consumerOf(t, edge)
	port, err := desk.ctl.OpenPort(t.Context(), "stick", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the port", port)
	defer port.Close()
	if a := ask(t, port, "PING before"); a != "PONG before" {
		t.Errorf("the response is %q, want PONG before", a)
	}

	for range 2 {
		desk.stop()
		if _, err := io.WriteString(port, "PING while it is away\n"); err != nil {
			t.Fatal(err)
		}
		desk.start()
		have := make([]byte, len("PONG while it is away\r\n"))
		if _, err := io.ReadFull(port, have); err != nil || string(have) != "PONG while it is away\r\n" {
			t.Errorf("read after the restart: got %q, %v; want the response to the PING", have, err)
		}
	}

	if s := port.Status(); s.Resumed != 2 || port.Losses().Gaps > 0 {
		t.Errorf("resumed %d times and lost %+v, want 2 and no gaps", s.Resumed, port.Losses())
	}
}

// Unread data does not block the responses to control requests.
func TestPortUnreadData(t *testing.T) {
	f, device := pinnedStick(t)
	port, err := f.ctl.OpenPort(t.Context(), "stick", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the port", port)
	defer port.Close()

	sent := make([]byte, 1<<20)
	random := rand.NewChaCha8([32]byte{7})
	random.Read(sent)
	echo := device.Port.(*echo)
	echo.TryWrite(sent) // queue it as output from the device

	if err := errors.Join(port.SetMode(&serial.Mode{BaudRate: 38400}), port.SetDTR(false), port.Drain()); err != nil {
		t.Fatal(err)
	}
	if err := port.SetMode(&serial.Mode{BaudRate: 921600}); err == nil {
		t.Error("SetMode accepted a baud rate that the device rejects")
	}

	have := make([]byte, len(sent))
	if _, err := io.ReadFull(port, have); err != nil || !bytes.Equal(have, sent) {
		t.Errorf("the data read differs from what the device sent (read error: %v)", err)
	}
}

// holderVariable passes the control socket to TestPortHolder, which then holds a port until it is killed.
const holderVariable = "SERIALSPAN_TEST_HOLD_PORT"

// TestPortHolder is the helper process for TestPortKilled.
func TestPortHolder(t *testing.T) {
	socket := os.Getenv(holderVariable)
	if socket == "" {
		return // not running as a helper process
	}
	port, err := client.New(client.Config{Socket: socket}).OpenPort(t.Context(), "stick", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println("HOLDS")
	port.Read(make([]byte, 1))
}

// A port is released as soon as its program is killed. The hold time is longer than the test waits, so it cannot
// be the cause.
func TestPortKilled(t *testing.T) {
	edge := newLoopbackFixture(t, base+fmt.Sprintf(stickRule, ttyStick(t), ", busy: refuse, hold: 5m"))
	edge.start()
	wait.Until(t, "the stick is published", edge.available("stick"))

	program := exec.Command(os.Args[0], "-test.run=^TestPortHolder$", "-test.v")
	program.Env = append(os.Environ(), holderVariable+"="+filepath.Join(edge.dir, "s"))
	out, err := program.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the pipe", out)
	if err := program.Start(); err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(out); lines.Scan() && lines.Text() != "HOLDS"; {
	}

	if _, err := edge.ctl.OpenPort(t.Context(), "stick", client.PortOptions{}); !errors.Is(err, client.Busy) {
		t.Fatalf("open while the helper holds the port: got %v, want Busy", err)
	}
	// The registry still says "available" for a moment after the open.
	wait.Until(t, "the stick is in use", func() bool { return !edge.available("stick")() })

	program.Process.Kill()
	program.Wait()
	wait.Until(t, "the port is released", edge.available("stick"))
	port, err := edge.ctl.OpenPort(t.Context(), "stick", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	port.Close()
}
