package attach_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/need"
	"github.com/serialspan/serialspan/tests/wait"
)

// pinFixture is a real-time fixture whose device has modem lines and echoes its input.
type pinFixture struct {
	*fixture
	port *bridgetest.Port
	gate chan struct{} // if set, everything after OPEN is blocked until gate is closed; guarded by mu
}

func newPinFixture(t *testing.T, one profile.Rule, roundTrip time.Duration) *pinFixture {
	b := &pinFixture{fixture: &fixture{t: t, states: make(chan registry.State, 1000)}, port: bridgetest.NewPort()}
	var running sync.WaitGroup
	one.Match, one.Name = profile.Match{VID: bridgetest.Pinned.Hardware.VID}, "lab"
	b.publisher = publish.New(publish.Config{
		Policy: profile.Policy{Rules: []profile.Rule{one}},
		Ports: publish.Ports{
			Discover: func() ([]profile.Candidate, error) {
				b.mu.Lock()
				defer b.mu.Unlock()
				if b.down {
					return nil, nil
				}
				return []profile.Candidate{bridgetest.Pinned}, nil
			},
			Open: func(spec publish.PortSpec) (publish.Port, error) {
				b.mu.Lock()
				defer b.mu.Unlock()
				if b.port.WasOpened() {
					b.port = bridgetest.NewPort()
				}
				b.port.Opened(spec)
				port := b.port
				running.Go(func() { echo(port) })
				return b.port, nil
			},
		},
		Hold:         longHold,
		PollInterval: 10 * time.Millisecond,
		OnDevices: func(all []registry.Device) {
			for _, d := range all {
				b.states <- d.State
			}
		},
	})

	ctx, cancel := context.WithCancel(context.Background())
	config := attach.Config{
		Hold: longHold,
		Resolve: func(_ context.Context, name string) (use.Target, error) {
			if name != "lab" {
				return use.Target{}, registry.ErrNotFound
			}
			return use.Target{Owner: bridgetest.Owner, Device: "lab"}, nil
		},
		Dial: func(context.Context, identity.NodeID) (net.Conn, error) {
			x, y := bridgetest.NewStreams(65536)
			running.Go(func() { _ = b.publisher.Serve(ctx, y, bridgetest.Owner) })
			b.mu.Lock()
			gate := b.gate
			b.mu.Unlock()
			if roundTrip == 0 && gate == nil {
				return x, nil
			}

			near, far := net.Pipe()
			running.Go(func() { bridgetest.CopyDelayed(&gated{WriteCloser: x, gate: gate}, far, roundTrip/2) })
			running.Go(func() { bridgetest.CopyDelayed(far, x, roundTrip/2) })
			return near, nil
		},
	}

	b.attacher, b.client = attach.New(config), bridgetest.ClientOf(config)
	b.run(ctx, cancel, &running)
	return b
}

// echo sends back the device's input, until its port is closed.
func echo(port *bridgetest.Port) {
	buf := make([]byte, 4096)
	for {
		n, err := port.ToDevice.Read(buf)
		if err != nil {
			return
		}
		_, _ = port.FromDevice.Write(buf[:n])
	}
}

// gated lets the first write through, and blocks later ones until gate is closed. A nil gate never blocks.
type gated struct {
	io.WriteCloser
	gate       <-chan struct{}
	hasWritten bool
}

func (g *gated) Write(p []byte) (int, error) {
	if g.hasWritten && g.gate != nil {
		<-g.gate
	}
	g.hasWritten = true
	return g.WriteCloser.Write(p)
}

// python returns an interpreter that has pyserial. Debian's package installs it for Debian's own
// interpreter, which need not be the first in PATH.
func python(t *testing.T) string {
	t.Helper()
	for _, name := range []string{"python3", "/usr/bin/python3"} {
		if exec.Command(name, "-c", "import serial.rfc2217").Run() == nil {
			return name
		}
	}
	need.Skip(t, "needs pyserial: apt-get install python3-serial")
	return ""
}

const pyserial = `
import serial, sys
s = serial.serial_for_url(sys.argv[1], baudrate=115200, timeout=float(sys.argv[2]))
print("open", flush=True)
assert s.cts and not s.dsr, (s.cts, s.dsr)
every = bytes(range(256)) * 16
s.write(every)
assert s.read(len(every)) == every, "data"
for baud in 460800, 250000:
    s.baudrate = baud
    s.write(b"at %d" % baud)
    assert s.read(len(str(baud)) + 3) == b"at %d" % baud
s.parity, s.stopbits, s.rtscts = "E", 2, True
s.dtr = False
s.rts = False
s.rts = True
s.break_condition = True
s.break_condition = False
s.reset_input_buffer()
s.write(b"end")
assert s.read(3) == b"end"
s.close()
`

// TestRFC2217 runs pyserial, which esptool and others use. Opening the port must take only one round trip to the
// owner, so the test blocks everything after OPEN until pyserial reports success.
func TestRFC2217(t *testing.T) {
	interpreter := python(t)
	for _, test := range []struct {
		name string
		trip time.Duration
	}{{"loopback", 0}, {"100 ms round trip", 100 * time.Millisecond}} {
		t.Run(test.name, func(t *testing.T) {
			b := newPinFixture(t, profile.Rule{}, test.trip)
			s, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", RFC2217: "127.0.0.1:0"}, attach.Requester{})
			if err != nil {
				t.Fatal(err)
			}

			gate := make(chan struct{})
			openGate := sync.OnceFunc(func() { close(gate) })
			defer openGate()
			b.mu.Lock()
			b.gate = gate
			b.mu.Unlock()

			ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
			defer cancel()
			// An agent that wrongly waited for the owner would still respond after session.DefaultHold. To catch
			// that, pyserial waits only 10 s for each response.
			cmd := exec.CommandContext(ctx, interpreter, "-c", pyserial, "rfc2217://"+s.Where+"?timeout=10", fmt.Sprint(wait.Limit.Seconds()))
			var complaints strings.Builder
			cmd.Stderr = &complaints
			out, err := cmd.StdoutPipe()
			if err == nil {
				err = cmd.Start()
			}
			if err != nil {
				t.Fatal(err)
			}

			if said, _ := bufio.NewReader(out).ReadString('\n'); said != "open\n" {
				t.Error("pyserial does not open with one round trip")
			}
			openGate()
			if err := cmd.Wait(); err != nil {
				t.Fatalf("pyserial failed: %v\n%s", err, &complaints)
			}
			b.released()

			var bauds []uint32
			lines := b.port.Settings()
			for _, l := range lines {
				if n := len(bauds); n == 0 || bauds[n-1] != l.Baud {
					bauds = append(bauds, l.Baud)
				}
			}
			last := lines[len(lines)-1]
			if want := "250000e82/rtscts"; !slices.Equal(bauds, []uint32{460800, 250000}) || last.String() != want {
				t.Errorf("the device was set to %v, the last %v, want %s", lines, last, want)
			}

			var pins []string
			for _, p := range b.port.Happened() {
				_, what, _ := strings.Cut(p, " ")
				pins = append(pins, what)
			}
			if want := []string{"rts", "none", "rts", "break on", "break off"}; !slices.Equal(tail(pins, len(want)), want) {
				t.Errorf("the device saw %q, want %q at the end", pins, want)
			}
		})
	}
}

// The requests that pyserial sends on open are all answered locally, without waiting for the owner or a timer.
func TestRFC2217AnswersAtOnce(t *testing.T) {
	onVirtualFixture(t, client.AttachmentSpec{Device: "lab", RFC2217: "127.0.0.1:0"}, func(t *testing.T, b *virtualFixture) {
		began, conn := time.Now(), b.connect()
		answers := bufio.NewReader(conn)
		ask := func(request, answer string) {
			t.Helper()
			_, err := io.WriteString(conn, request)
			var got []byte
			for err == nil && !strings.HasSuffix(string(got), answer) {
				var c byte
				c, err = answers.ReadByte()
				got = append(got, c)
			}
			if took := time.Since(began); err != nil || took > 0 {
				t.Fatalf("request %q: got %q after %v (error %v), want %q immediately", request, got, took, err, answer)
			}
		}

		ask(willComPort, "\xff\xfd\x2c")
		b.bridge.Freeze()
		// Baud rate, data bits, parity, stop bits, flow control, DTR, RTS and both purges. The code of an
		// answer is that of its request plus 100 (RFC 2217 section 3).
		for _, r := range []string{"\x01\x00\x00\x25\x80", "\x02\x07", "\x03\x03", "\x04\x02", "\x05\x01", "\x05\x08", "\x05\x0b", "\x0c\x01", "\x0c\x02"} {
			ask("\xff\xfa\x2c"+r+"\xff\xf0", "\xff\xfa\x2c"+string(rune(r[0]+100))+r[1:]+"\xff\xf0")
		}
	})
}

func tail(s []string, n int) []string { return s[max(0, len(s)-n):] }

// dialed connects to address and returns the result of the first read.
func dialed(t *testing.T, address string) (conn net.Conn, first []byte, err error) {
	t.Helper()
	conn, err = net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetReadDeadline(time.Now().Add(wait.Limit))
	buf := make([]byte, 100)
	n, err := conn.Read(buf)
	return conn, buf[:n], err
}

// The connection is closed without any data if the device is unknown, or if it is in use and busy is "refuse".
func TestRFC2217Refuses(t *testing.T) {
	b := newPinFixture(t, profile.Rule{Busy: profile.BusyRefuse}, 0)
	for _, name := range []string{"lab", "nowhere"} {
		if _, err := b.attacher.Attach(client.AttachmentSpec{Device: name, RFC2217: "127.0.0.1:0", Busy: profile.BusyRefuse}, attach.Requester{}); err != nil {
			t.Fatal(err)
		}
	}
	all := b.attacher.Statuses()

	refused := func(why, address string) {
		t.Helper()
		if _, got, err := dialed(t, address); len(got) > 0 || !errors.Is(err, io.EOF) && !errors.Is(err, unix.ECONNRESET) {
			t.Errorf("%s: read %x, %v, want a closed connection", why, got, err)
		}
	}

	refused("unknown", all[1].Where)
	holder, err := b.client.OpenPort(context.Background(), "lab", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	refused("busy", all[0].Where)
	_ = holder.Close()
	b.released()

	var first net.Conn
	wait.Until(b.t, "a client gets the free device", func() bool { // the previous client may still hold it
		conn, got, err := dialed(t, all[0].Where)
		first = conn
		return len(got) > 0 && err == nil
	})
	refused("a second client", all[0].Where)

	if _, err := first.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	b.port.Drive(line.DSR, true)
	_ = first.Close()
}

// Terminal settings on a PTY reach the device, and B0 and HUPCL drop its DTR and RTS.
func TestPTYSignals(t *testing.T) {
	b := newPinFixture(t, profile.Rule{}, 0)
	link := filepath.Join(t.TempDir(), "tty")
	spec := client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}, Line: line.Settings{Baud: 9600, DataBits: 7, Parity: line.ParityEven}}
	if _, err := b.attacher.Attach(spec, attach.Requester{}); err != nil {
		t.Fatal(err)
	}

	pins := func() (seen []string) {
		for _, p := range b.port.Happened() {
			_, what, _ := strings.Cut(p, " ")
			seen = append(seen, what)
		}
		return seen
	}
	edit := func(f *os.File, change func(*unix.Termios)) {
		t.Helper()
		editTTY(t, f, change)
	}

	app := openTTY(t, link)
	wait.Until(b.t, "the framing of the attachment", func() bool { return b.port.Line() == spec.Line })
	edit(app, func(s *unix.Termios) { s.Cflag |= unix.CSTOPB | unix.CRTSCTS })
	wait.Until(b.t, "stop bits and flow control", func() bool { return b.port.Line().String() == "9600e72/rtscts" })

	edit(app, func(s *unix.Termios) { s.Cflag &^= unix.CBAUD })
	wait.Until(b.t, "B0 turns the outputs off", func() bool { return reflect.DeepEqual(tail(pins(), 1), []string{"none"}) })
	setBaud(t, app, 19200)
	wait.Until(b.t, "another rate turns them on", func() bool {
		return reflect.DeepEqual(tail(pins(), 1), []string{"dtr+rts"}) && b.port.Line().Baud == 19200
	})
	_ = app.Close()
	b.released()

	n := len(pins())
	app = openTTY(t, link)
	wait.Until(b.t, "in use", func() bool { return len(b.publisher.Sessions()) == 1 })
	edit(app, func(s *unix.Termios) { s.Cflag |= unix.HUPCL })
	_ = app.Close()
	wait.Until(b.t, "HUPCL drops the outputs", func() bool { return reflect.DeepEqual(tail(pins(), 1), []string{"none"}) && len(pins()) > n })
}

func editTTY(t testing.TB, tty *os.File, change func(*unix.Termios)) {
	t.Helper()
	raw, err := tty.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var setErr error
	err = raw.Control(func(fd uintptr) {
		var s *unix.Termios
		if s, setErr = unix.IoctlGetTermios(int(fd), unix.TCGETS2); setErr != nil {
			return
		}
		change(s)
		setErr = unix.IoctlSetTermios(int(fd), unix.TCSETS2, s)
	})
	if err := errors.Join(err, setErr); err != nil {
		t.Fatal(err)
	}
}

// If the device stops reading, the program's write blocks, and no data is lost.
func TestPTYBackPressure(t *testing.T) {
	b := newFixture(t, 0)
	link := filepath.Join(t.TempDir(), "tty")
	if _, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}}, attach.Requester{}); err != nil {
		t.Fatal(err)
	}
	app := openTTY(t, link)
	defer app.Close()
	data := everyByte(9, 1<<20)
	_ = app.SetWriteDeadline(time.Now().Add(500 * time.Millisecond))
	n, err := app.Write(data)
	if !errors.Is(err, os.ErrDeadlineExceeded) || n == 0 || n > 512<<10 {
		t.Fatalf("Write to a stalled device = %d, %v, want a timeout after 1 byte to 512 KiB", n, err)
	}
	have, err := bridgetest.ReadExactly(b.stick, n)
	if err != nil || !slices.Equal(have, data[:n]) {
		t.Errorf("the device's data differs from the %d bytes written (error %v)", n, err)
	}
}

// TestRFC2217Outputs: connecting does not change DTR and RTS, and setting one of them does not
// change the other.
func TestRFC2217Outputs(t *testing.T) {
	b := newPinFixture(t, profile.Rule{DTR: line.DriveOff, RTS: line.DriveOff}, 0)
	s, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", RFC2217: "127.0.0.1:0"}, attach.Requester{})
	if err != nil {
		t.Fatal(err)
	}
	conn, _, err := dialed(t, s.Where)
	if err != nil {
		t.Fatal(err)
	}
	history := b.port.Happened

	// Send IAC WILL COM-PORT-OPTION and a baud rate query. The response shows that the client is being served.
	if _, err := conn.Write([]byte("\xff\xfb\x2c\xff\xfa\x2c\x01\x00\x00\x00\x00\xff\xf0")); err != nil {
		t.Fatal(err)
	}
	var got []byte
	buf := make([]byte, 100)
	for !strings.Contains(string(got), "\xff\xfa\x2c\x65") {
		n, err := conn.Read(buf)
		if err != nil {
			t.Fatalf("read the response to the query: %v, after %q", err, got)
		}
		got = append(got, buf[:n]...)
	}
	if pins := history(); len(pins) > 0 {
		t.Errorf("connecting set the outputs to %q, want no change", pins)
	}

	if _, err := conn.Write([]byte("\xff\xfa\x2c\x05\x0b\xff\xf0")); err != nil { // RTS on
		t.Fatal(err)
	}
	wait.Until(b.t, "RTS is set", func() bool { return len(history()) > 0 })
	if _, what, _ := strings.Cut(history()[0], " "); what != "rts" {
		t.Errorf("outputs after setting RTS = %q, want rts", what)
	}
}
