package port_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/wait"
)

// stick creates a PTY that stands in for a serial port. The test acts as the device through the master.
func stick(t testing.TB) (device *os.File, path string) {
	t.Helper()
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	device = os.NewFile(uintptr(fd), "stick")
	wait.CloseIfHung(t, "the stick", device)
	t.Cleanup(func() { _ = device.Close() })
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	return device, "/dev/pts/" + strconv.Itoa(number)
}

func open(t testing.TB, c port.Config) *port.Port {
	t.Helper()
	p, err := port.Open(c)
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the port", p)
	t.Cleanup(func() { _ = p.Close() })
	return p
}

// termios reads the port's settings through the master.
func termios(t *testing.T, device *os.File) *unix.Termios {
	t.Helper()
	raw, err := device.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var got *unix.Termios
	if controlErr := raw.Control(func(fd uintptr) { got, err = unix.IoctlGetTermios(int(fd), unix.TCGETS2) }); controlErr != nil || err != nil {
		t.Fatalf("get termios: %v", errors.Join(controlErr, err))
	}
	return got
}

func TestOpenSettings(t *testing.T) {
	device, path := stick(t)
	p := open(t, port.Config{Path: path, DTR: line.DriveOff, RTS: line.DriveOn})
	if p.Line() != line.Default() {
		t.Errorf("Line = %v, want the default", p.Line())
	}
	got := termios(t, device)
	if got.Iflag != 0 || got.Oflag != 0 || got.Lflag != 0 {
		t.Errorf("iflag, oflag, lflag = %#x, %#x, %#x, want all 0", got.Iflag, got.Oflag, got.Lflag)
	}
	if got.Cflag&unix.HUPCL != 0 {
		t.Errorf("cflag = %#x, want HUPCL clear", got.Cflag)
	}
	if got.Cflag&(unix.CLOCAL|unix.CREAD) != unix.CLOCAL|unix.CREAD {
		t.Errorf("cflag = %#x, want CLOCAL and CREAD set", got.Cflag)
	}
	if got.Cc[unix.VMIN] != 1 || got.Cc[unix.VTIME] != 0 {
		t.Errorf("VMIN, VTIME = %d, %d, want 1, 0", got.Cc[unix.VMIN], got.Cc[unix.VTIME])
	}
}

func TestSetLine(t *testing.T) {
	device, path := stick(t)
	p := open(t, port.Config{Path: path, Line: line.Settings{Baud: 9600, DataBits: 8}})

	for _, tt := range []struct {
		text  string
		force string // effective settings on a PTY, if they differ from text
		cflag uint32 // bits that must be set
	}{
		{text: "57600n81", cflag: unix.B57600},
		{text: "250000n81", cflag: unix.BOTHER},
		{text: "115200n81", cflag: unix.B115200},
		{text: "1234567n82", cflag: unix.BOTHER | unix.CSTOPB},
		{text: "19200n81/rtscts", cflag: unix.B19200 | unix.CRTSCTS},
		{text: "19200n81/xonxoff", cflag: unix.B19200},
		{text: "300n81", cflag: unix.B300},
		{text: "9600e71", force: "9600n81", cflag: unix.B9600},
		{text: "9600m81", force: "9600n81", cflag: unix.B9600 | unix.CMSPAR | unix.PARODD},
		{text: "9600s81", force: "9600n81", cflag: unix.B9600 | unix.CMSPAR},
		{text: "9600n51.5", force: "9600n82", cflag: unix.B9600 | unix.CSTOPB},
		{text: "4000000n81", cflag: unix.B4000000},
	} {
		wanted, err := line.Parse(tt.text)
		if err != nil {
			t.Fatal(err)
		}
		if err := p.SetLine(wanted); err != nil {
			t.Fatalf("SetLine(%s) = %v", tt.text, err)
		}

		if tt.force == "" {
			tt.force = tt.text
		}
		if got := p.Line().String(); got != tt.force {
			t.Errorf("Line after %s = %s, want %s", tt.text, got, tt.force)
		}

		got := termios(t, device)
		if got.Cflag&tt.cflag != tt.cflag || got.Ospeed != wanted.Baud || got.Cflag&unix.HUPCL != 0 {
			t.Errorf("%s: termios = %+v, want that speed, cflag bits %#x and no HUPCL", tt.text, got, tt.cflag)
		}
		if xonxoff := got.Iflag&unix.IXON != 0; xonxoff != (wanted.Flow == line.FlowXONXOFF) || got.Iflag&unix.INPCK != 0 {
			t.Errorf("%s: iflag = %#x, want IXON only with xonxoff, and no INPCK", tt.text, got.Iflag)
		}
	}

	if err := p.SetLine(line.Settings{}); !errors.Is(err, line.ErrSettings) {
		t.Errorf("SetLine with zero settings = %v, want ErrSettings", err)
	}
}

func TestEveryByteBothWays(t *testing.T) {
	device, path := stick(t)
	p := open(t, port.Config{Path: path})
	data := make([]byte, 64<<10)
	for i := range data {
		data[i] = byte(i)
	}
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(data), func(i, j int) { data[i], data[j] = data[j], data[i] })

	var group sync.WaitGroup
	for _, end := range []struct {
		name string
		io.ReadWriter
	}{{"device", device}, {"port", p}} {
		group.Go(func() {
			if n, err := end.Write(data); n != len(data) || err != nil {
				t.Errorf("%s: Write = %d, %v, want %d, nil", end.name, n, err, len(data))
			}
		})
		group.Go(func() {
			have := make([]byte, len(data))
			if _, err := io.ReadFull(end, have); err != nil || !bytes.Equal(have, data) {
				t.Errorf("%s did not read the bytes that were written (error %v)", end.name, err)
			}
		})
	}
	group.Wait()
}

func TestExclusive(t *testing.T) {
	_, path := stick(t)
	first := open(t, port.Config{Path: path})
	if _, err := port.Open(port.Config{Path: path}); !errors.Is(err, port.ErrBusy) {
		t.Fatalf("second Open = %v, want ErrBusy", err)
	}

	// The refused open must not have changed the first port.
	if _, err := first.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	if _, err := port.Open(port.Config{Path: path}); !errors.Is(err, port.ErrBusy) {
		t.Fatalf("third Open = %v, want ErrBusy", err)
	}

	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	second := open(t, port.Config{Path: path})
	if err := second.Close(); err != nil {
		t.Fatal(err)
	}

	// Another program has set TIOCEXCL, without flock. Root's open ignores TIOCEXCL.
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Close(fd) }()
	if err := unix.IoctlSetInt(fd, unix.TIOCEXCL, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := port.Open(port.Config{Path: path}); !errors.Is(err, port.ErrBusy) {
		t.Fatalf("Open of an exclusive tty = %v, want ErrBusy", err)
	}
}

func TestOpenRefuses(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, path := stick(t)

	for _, tt := range []struct {
		name   string
		config port.Config
		want   error
	}{
		{"nothing there", port.Config{Path: filepath.Join(dir, "missing")}, fs.ErrNotExist},
		{"no path", port.Config{}, fs.ErrNotExist},
		{"a file", port.Config{Path: file}, port.ErrNotTTY},
		{"a device that is no tty", port.Config{Path: "/dev/null"}, port.ErrNotTTY},
		{"half settings", port.Config{Path: path, Line: line.Settings{Baud: 1}}, line.ErrSettings},
	} {
		if _, err := port.Open(tt.config); !errors.Is(err, tt.want) {
			t.Errorf("%s: Open = %v, want %v", tt.name, err, tt.want)
		}
	}

	if have, err := os.ReadFile(file); string(have) != "precious" || err != nil {
		t.Errorf("file contents = %q, %v, want them unchanged", have, err)
	}
}

func TestGone(t *testing.T) {
	device, path := stick(t)
	p := open(t, port.Config{Path: path})
	read := make(chan error)
	go func() {
		_, err := p.Read(make([]byte, 16))
		read <- err
	}()

	if err := device.Close(); err != nil {
		t.Fatal(err)
	}
	if err := wait.Receive(t, "the read", read); !errors.Is(err, port.ErrGone) {
		t.Errorf("Read = %v, want ErrGone", err)
	}

	_, writeErr := p.Write([]byte("x"))
	_, tryErr := p.TryWrite([]byte("x"))
	_, modemErr := p.Modem()
	for name, err := range map[string]error{
		"Write": writeErr, "TryWrite": tryErr, "SetLine": p.SetLine(line.Default()), "PurgeInput": p.PurgeInput(), "Modem": modemErr,
	} {
		if !errors.Is(err, port.ErrGone) {
			t.Errorf("%s = %v, want ErrGone", name, err)
		}
	}

	if err := p.Close(); err != nil {
		t.Errorf("Close = %v", err)
	}
}

func TestClose(t *testing.T) {
	_, path := stick(t)
	p := open(t, port.Config{Path: path})
	results := make(chan error)
	go func() {
		_, err := p.Read(make([]byte, 16))
		results <- err
	}()
	go func() {
		_, err := p.Write(make([]byte, 1<<20))
		results <- err
	}()

	// Wait until the writer has filled the queue. Then each of the two calls either
	// blocks, or begins after Close. The result must be the same.
	for {
		n, err := p.TryWrite(make([]byte, 1))
		if err != nil {
			t.Fatal(err)
		}
		if n == 0 {
			break
		}
	}

	if err := p.Close(); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := wait.Receive(t, "a result", results); !errors.Is(err, port.ErrClosed) || !errors.Is(err, net.ErrClosed) {
			t.Errorf("unblocked with %v, want ErrClosed", err)
		}
	}

	_, readErr := p.Read(make([]byte, 1))
	_, tryErr := p.TryWrite([]byte("x"))
	_, modemErr := p.Modem()
	for name, err := range map[string]error{
		"Read": readErr, "TryWrite": tryErr, "SetLine": p.SetLine(line.Default()), "SetModem": p.SetModem(line.DTR, 0), "Modem": modemErr,
		"PurgeOutput": p.PurgeOutput(), "SetBreak": p.SetBreak(line.DriveOn), "Drain": p.Drain(context.Background()),
		"SetWriteDeadline": p.SetWriteDeadline(time.Time{}),
	} {
		if !errors.Is(err, port.ErrClosed) {
			t.Errorf("%s after Close = %v, want ErrClosed", name, err)
		}
	}

	if err := p.Close(); err != nil {
		t.Errorf("second Close = %v", err)
	}
}

func TestTryWriteAndDeadline(t *testing.T) {
	device, path := stick(t)
	p := open(t, port.Config{Path: path})
	block := make([]byte, 256<<10)
	for i := range block {
		block[i] = byte(i * 7)
	}

	total, err := p.TryWrite(block)
	if total == 0 || total == len(block) || err != nil {
		t.Fatalf("oversized TryWrite = %d, %v, want a partial write", total, err)
	}

	if err := p.SetWriteDeadline(time.Now().Add(-time.Second)); err != nil {
		t.Fatal(err)
	}
	// The kernel moves bytes between its buffers, so there may be room again.
	for err == nil && total < len(block) {
		var n int
		n, err = p.Write(block[total:])
		total += n
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("Write after the deadline = %v, want ErrDeadlineExceeded", err)
	}

	have := make([]byte, total)
	if _, err := io.ReadFull(device, have); err != nil || !bytes.Equal(have, block[:total]) {
		t.Errorf("the device did not read the bytes that were written (error %v)", err)
	}
}

func TestPurgeInput(t *testing.T) {
	device, path := stick(t)
	p := open(t, port.Config{Path: path})
	if _, err := device.Write([]byte("0stale")); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 16)
	if _, err := p.Read(buf[:1]); err != nil { // wait until the bytes have arrived
		t.Fatal(err)
	}

	if err := p.PurgeInput(); err != nil {
		t.Fatal(err)
	}
	if _, err := device.Write([]byte("fresh")); err != nil {
		t.Fatal(err)
	}
	if n, err := p.Read(buf); string(buf[:n]) != "fresh" || err != nil {
		t.Errorf("Read = %q, %v, want fresh", buf[:n], err)
	}

	if err := p.PurgeOutput(); err != nil {
		t.Error(err)
	}
}

// TestWithoutModemLines checks that modem calls on a PTY return ErrNoModemLines, while break, drain and reads
// still succeed.
func TestWithoutModemLines(t *testing.T) {
	device, path := stick(t)
	p := open(t, port.Config{Path: path})

	if _, err := p.Modem(); !errors.Is(err, port.ErrNoModemLines) {
		t.Errorf("Modem = %v, want ErrNoModemLines", err)
	}
	if err := p.SetModem(line.ModemOutputs, line.DTR); !errors.Is(err, port.ErrNoModemLines) {
		t.Errorf("SetModem = %v, want ErrNoModemLines", err)
	}
	if err := p.SetBreak(line.DriveOn); err != nil {
		t.Errorf("SetBreak = %v", err)
	}
	if err := p.Drain(t.Context()); err != nil {
		t.Errorf("Drain = %v", err)
	}

	if _, err := device.Write([]byte("alive")); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 16)
	if n, err := p.Read(buf); string(buf[:n]) != "alive" || err != nil {
		t.Errorf("Read = %q, %v, want alive", buf[:n], err)
	}
}

// TestReadOutlivesVMIN0 checks that Read keeps waiting for data after another program has run "stty min 0", which
// makes read(2) return zero bytes.
func TestReadOutlivesVMIN0(t *testing.T) {
	device, path := stick(t)
	p := open(t, port.Config{Path: path})

	changed := termios(t, device)
	changed.Cc[unix.VMIN] = 0
	raw, err := device.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	if controlErr := raw.Control(func(fd uintptr) { err = unix.IoctlSetTermios(int(fd), unix.TCSETS2, changed) }); controlErr != nil || err != nil {
		t.Fatalf("set termios: %v", errors.Join(controlErr, err))
	}

	if _, err := device.Write([]byte("a")); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 16)
	if n, err := p.Read(buf); string(buf[:n]) != "a" || err != nil {
		t.Fatalf("Read = %q, %v, want a", buf[:n], err)
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		if n, err := p.Read(buf); string(buf[:n]) != "b" || err != nil {
			t.Errorf("Read = %q, %v, want b", buf[:n], err)
		}
	}()
	if _, err := device.Write([]byte("b")); err != nil {
		t.Fatal(err)
	}
	wait.Receive(t, "the goroutine to end", done)
}

// If another program changes the tty's modes, a short read can leave bytes behind. Read must return them without
// waiting for more input.
func TestShortReadsLeaveNothingBehind(t *testing.T) {
	for name, test := range map[string]struct {
		stty  func(*unix.Termios)
		burst string
	}{
		"icanon":       {func(s *unix.Termios) { s.Lflag |= unix.ICANON }, "a\nb\nc\nd\n"},
		"icanon eol ;": {func(s *unix.Termios) { s.Lflag |= unix.ICANON; s.Cc[unix.VEOL] = ';' }, "a;b;c;d;"},
		"min 100":      {func(s *unix.Termios) { s.Cc[unix.VMIN] = 100 }, strings.Repeat("a", 1000)},
	} {
		t.Run(name, func(t *testing.T) {
			device, path := stick(t)
			p := open(t, port.Config{Path: path})

			changed := termios(t, device)
			test.stty(changed)
			raw, err := device.SyscallConn()
			if err != nil {
				t.Fatal(err)
			}
			if controlErr := raw.Control(func(fd uintptr) { err = unix.IoctlSetTermios(int(fd), unix.TCSETS2, changed) }); controlErr != nil || err != nil {
				t.Fatalf("set termios: %v", errors.Join(controlErr, err))
			}

			if _, err := device.WriteString(test.burst); err != nil {
				t.Fatal(err)
			}
			buf := make([]byte, 4096)
			if n, err := io.ReadAtLeast(p, buf, len(test.burst)); string(buf[:n]) != test.burst || err != nil {
				t.Errorf("got %d of %d bytes, %v", n, len(test.burst), err)
			}
		})
	}
}

// TestConfigFields checks that every Config field has a test. Modem lines and slow draining cannot be tested on a
// PTY, so real_test.go covers them with real drivers.
func TestConfigFields(t *testing.T) {
	tested := map[string]string{
		"Path": "TestOpenRefuses", "Line": "TestSetLine", "DTR": "TestDrives", "RTS": "TestDrives",
		"CloseWait": "real drivers", "Logger": "TestLogger", "RS485": "TestRS485", "SysfsRoot": "TestLatencyTimer",
	}
	for field := range reflect.TypeFor[port.Config]().Fields() {
		if tested[field.Name] == "" {
			t.Errorf("Config.%s has no test", field.Name)
		}
	}
}

func TestNoAllocations(t *testing.T) {
	device, path := stick(t)
	p := open(t, port.Config{Path: path})
	message, buf := []byte("0123456789abcdef"), make([]byte, 4096)

	allocations := testing.AllocsPerRun(200, func() {
		if n, err := p.TryWrite(message); n != 16 || err != nil {
			t.Fatalf("TryWrite = %d, %v, want 16, nil", n, err)
		}
		if _, err := io.ReadFull(device, buf[:16]); err != nil {
			t.Fatal(err)
		}
		if _, err := device.Write(message); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(p, buf[:16]); err != nil {
			t.Fatal(err)
		}
	})
	if allocations != 0 {
		t.Errorf("%v allocations per round trip, want 0", allocations)
	}
}

func BenchmarkPingPong16(b *testing.B) {
	device, path := stick(b)
	p := open(b, port.Config{Path: path})
	done := make(chan struct{})
	go func() {
		defer close(done)
		buf := make([]byte, 4096)
		for {
			n, err := p.Read(buf)
			if err != nil {
				return
			}
			_, _ = p.TryWrite(buf[:n])
		}
	}()

	buf := make([]byte, 16)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := device.Write(buf); err != nil {
			b.Fatal(err)
		}
		if _, err := io.ReadFull(device, buf); err != nil {
			b.Fatal(err)
		}
	}

	_ = p.Close()
	<-done
}
