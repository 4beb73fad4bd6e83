package pty_test

import (
	"bytes"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/wait"
)

// wantRead checks that the program's next read returns want.
func wantRead(t *testing.T, f *os.File, want string) {
	t.Helper()
	buf := make([]byte, 100)
	if n, err := f.Read(buf); string(buf[:n]) != want || err != nil {
		t.Fatalf("the app reads %q, %v, want %q", buf[:n], err, want)
	}
}

// awaitModes polls until the PTY's termios satisfies wanted, since the kernel has no event for this.
func awaitModes(t *testing.T, p *pty.PTY, what string, wanted func(*unix.Termios) bool) {
	t.Helper()
	wait.Until(t, "a terminal with "+what, func() bool { return wanted(modesOf(t, p)) })
}

func modesOf(t *testing.T, p *pty.PTY) (modes *unix.Termios) {
	t.Helper()
	raw, err := p.SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { modes, err = unix.IoctlGetTermios(int(fd), unix.TCGETS2) })
	}
	if modes == nil {
		t.Fatalf("read the modes: %v", err)
	}
	return modes
}

// TestLineMode checks that line editing, echo and CR/NL translation work whether a program keeps EXTPROC, as stty
// does, or clears it by overwriting c_lflag.
func TestLineMode(t *testing.T) {
	for _, tt := range []struct {
		name         string
		iflag, lflag uint32
		read, echo   string
	}{
		{"icanon", 0, unix.ICANON, "b\r\n", ""},
		{"icanon icrnl", unix.ICRNL, unix.ICANON, "b\n", ""},
		{"echo", 0, unix.ECHO, "a\x7fb\r\nc", "a\x7fb\r\nc"},
		{"icrnl", unix.ICRNL, 0, "a\x7fb\n\nc", ""},
		{"inlcr", unix.INLCR, 0, "a\x7fb\r\rc", ""},
		{"igncr", unix.IGNCR, 0, "a\x7fb\nc", ""},
	} {
		for name, extproc := range map[string]uint32{"kept": unix.EXTPROC, "cleared": 0} {
			t.Run(tt.name+", EXTPROC "+name, func(t *testing.T) {
				r := open(t, pty.Config{})
				f := r.openApp()
				change(t, f, func(t *unix.Termios) {
					t.Iflag, t.Lflag = tt.iflag, tt.lflag|extproc
					t.Cc[unix.VMIN] = uint8(len(tt.read))
				})
				r.want(pty.LineChanged)

				write(t, r.pty, []byte("a\x7fb\r\nc"))
				wantRead(t, f, tt.read)
				r.wantBytes([]byte(tt.echo))
				write(t, f, []byte("end"))
				r.wantBytes([]byte("end"))
			})
		}
	}
}

// TestChangesInLineMode checks that termios changes are detected in canonical mode, where the kernel does not
// report them.
func TestChangesInLineMode(t *testing.T) {
	r := open(t, pty.Config{})
	f := r.openApp()
	change(t, f, func(t *unix.Termios) { t.Lflag |= unix.ICANON })
	r.want(pty.LineChanged)
	awaitModes(t, r.pty, "line mode", func(t *unix.Termios) bool { return t.Lflag&unix.EXTPROC == 0 })

	change(t, f, baud(unix.B300, 300))
	write(t, f, []byte("x"))
	if e := r.want(pty.LineChanged); e.Line.Baud != 300 {
		t.Fatalf("the first byte has %v, want 300 baud", e.Line)
	}
	r.wantBytes([]byte("x"))
	change(t, f, baud(unix.B1200, 1200))
	if e := r.want(pty.LineChanged); e.Line.Baud != 1200 {
		t.Fatalf("without bytes the event has %v, want 1200 baud", e.Line)
	}

	change(t, f, func(t *unix.Termios) { t.Lflag, t.Cc[unix.VMIN] = unix.ISIG, 2 })
	write(t, r.pty, []byte("\x03x"))
	wantRead(t, f, "\x03x")
}

func TestUnreadLinesDoNotReachTheNextApp(t *testing.T) {
	for _, stale := range [][]byte{[]byte("half a line"), append(bytes.Repeat([]byte("1\n\x04"), 4000), "half"...)} {
		r := open(t, pty.Config{})
		f := r.openApp()
		change(t, f, func(t *unix.Termios) { t.Lflag |= unix.ICANON })
		r.want(pty.LineChanged)
		if n, err := r.pty.TryWrite(stale); n == 0 || err != nil {
			t.Fatalf("TryWrite = %d, %v, want some bytes written", n, err)
		}
		_ = f.Close()
		r.want(pty.Closed)
		f = r.openApp()
		write(t, f, []byte("no purge before this"))
		r.wantBytes([]byte("no purge before this"))
		write(t, r.pty, []byte("fresh\n"))
		wantRead(t, f, "fresh\n")
	}
}

// TestParityOpensAgain checks that a PTY with parity clears CLOCAL before each program, so that the program's
// tcsetattr has something to change. This must work without calls to Read.
func TestParityOpensAgain(t *testing.T) {
	meter := line.Settings{Baud: 9600, DataBits: 7, Parity: line.ParityEven}
	isClear := func(t *unix.Termios) bool { return t.Cflag&unix.CLOCAL == 0 }
	for name, initial := range map[string]line.Settings{"from the start": meter, "by a later rule": line.Default()} {
		t.Run(name, func(t *testing.T) {
			p, err := pty.Open(pty.Config{Line: initial})
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = p.Close() }()
			if isClear(modesOf(t, p)) != (initial == meter) {
				t.Errorf("termios of a new PTY for %v = %+v, want CLOCAL clear only with parity", initial, modesOf(t, p))
			}

			p.MarkTouched()
			p.Show(meter)
			for range 3 {
				awaitModes(t, p, "CLOCAL cleared", isClear)
				f := app(t, p.Path())
				change(t, f, func(t *unix.Termios) { t.Cflag |= unix.CLOCAL })
				_ = f.Close()
			}
		})
	}
}

// TestClearingCLOCALCausesNoEvent checks that clearing CLOCAL produces no event, although the kernel reports it like a
// change made by a program.
func TestClearingCLOCALCausesNoEvent(t *testing.T) {
	r := open(t, pty.Config{Line: line.Settings{Baud: 9600, DataBits: 8, Parity: line.ParityEven}})
	f := r.openApp()
	change(t, f, func(t *unix.Termios) { t.Cflag |= unix.CLOCAL })
	r.want(pty.LineChanged)
	_ = f.Close()
	r.want(pty.Closed)
	awaitModes(t, r.pty, "CLOCAL cleared", func(t *unix.Termios) bool { return t.Cflag&unix.CLOCAL == 0 })
	r.pty.Show(line.Default()) // wakes up Read
	select {
	case g := <-r.c:
		t.Errorf("Read returned %+v, want no event", g)
	case <-time.After(20 * time.Millisecond):
	}
}

func TestWantedParity(t *testing.T) {
	r := open(t, pty.Config{})
	f := r.openApp()
	for _, tt := range []struct {
		iflag, cflag uint32
		want         line.Parity
	}{
		{unix.INPCK, unix.PARENB, line.ParityEven},
		{0, unix.PARENB | unix.PARODD, line.ParityOdd},
		{unix.INPCK, unix.PARENB | unix.CMSPAR, line.ParitySpace},
		{0, unix.PARENB | unix.CMSPAR | unix.PARODD, line.ParityMark},
		{0, 0, line.ParityNone},
	} {
		change(t, f, func(t *unix.Termios) { t.Iflag, t.Cflag = tt.iflag, t.Cflag&^(unix.PARODD|unix.CMSPAR)|tt.cflag })
		if e := r.want(pty.LineChanged); e.WantedParity != tt.want || e.Line != line.Default() {
			t.Errorf("modes %+v: event = %+v, want WantedParity %v and the default line", tt, e, tt.want)
		}
	}
}
