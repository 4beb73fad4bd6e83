package pty_test

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/wait"
)

func unchanged(*unix.Termios) {}

// stepped is a terminal whose Read runs only when the test calls want.
type stepped struct {
	*pty.PTY
	t *testing.T
}

func openStepped(t *testing.T) stepped {
	p, err := pty.Open(pty.Config{})
	if err != nil {
		t.Fatal(err)
	}
	late := time.AfterFunc(wait.Limit, p.Interrupt)
	t.Cleanup(func() {
		late.Stop()
		_ = p.Close()
	})
	return stepped{p, t}
}

// want calls Read once and expects the given event with text as its line settings. If kinds is 0, it expects text
// as data.
func (s stepped) want(kinds pty.EventKinds, text string) {
	s.t.Helper()
	buf := make([]byte, 100)
	n, e, err := s.Read(buf)
	have := string(buf[:n])
	if e.What != 0 {
		have = e.Line.String()
	}
	if e.What != kinds || have != text || err != nil {
		s.t.Fatalf("Read = event %d, %q, %v; want event %d, %q", e.What, have, err, kinds, text)
	}
}

func (s stepped) show(text string) {
	s.t.Helper()
	settings, err := line.Parse(text)
	if err != nil {
		s.t.Fatal(err)
	}
	s.Show(settings)
}

func wantSpeed(t *testing.T, f *os.File, want uint32) {
	t.Helper()
	if modes, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS2); err != nil || modes.Ospeed != want {
		t.Fatalf("the app sees %+v, %v, want the speed %d", modes, err, want)
	}
}

// TestEqualSettings checks that Read reports a tcsetattr that changes nothing. The first is ordered after earlier
// bytes, like a real change. Later ones are reported immediately.
func TestEqualSettings(t *testing.T) {
	p := openStepped(t)
	f := app(t, p.Path())
	write(t, f, []byte("one"))
	p.want(pty.Opened, "115200n81")
	p.want(0, "one")
	write(t, f, []byte("two"))
	change(t, f, unchanged)
	p.want(0, "two")
	p.want(pty.LineChanged, "115200n81")
	change(t, f, unchanged)
	write(t, f, []byte("three"))
	p.want(pty.LineRepeated, "115200n81")
	p.want(0, "three")
}

// TestRestoringEXTPROCCausesNoEvent checks that restoring EXTPROC produces no event, although the kernel reports it like a
// program's tcsetattr.
func TestRestoringEXTPROCCausesNoEvent(t *testing.T) {
	p := openStepped(t)
	f := app(t, p.Path())
	p.want(pty.Opened, "115200n81")
	change(t, f, func(t *unix.Termios) { t.Lflag = unix.ISIG })
	p.want(pty.LineChanged, "115200n81")
	write(t, p, []byte("makes the repair"))
	write(t, f, []byte("x"))
	p.want(0, "x")
	change(t, f, unchanged)
	p.want(pty.LineRepeated, "115200n81")
}

func TestShow(t *testing.T) {
	p := openStepped(t)
	p.show("9600e72/rtscts")
	p.want(pty.LineShown, "9600e72/rtscts")

	// The settings do not change while a program has the PTY open.
	f := app(t, p.Path())
	p.show("250000n81/xonxoff")
	write(t, f, []byte("x"))
	p.want(pty.Opened, "9600e72/rtscts")
	p.want(0, "x")
	wantSpeed(t, f, 9600)
	_ = f.Close()
	p.want(pty.Closed, "9600e72/rtscts")
	p.want(pty.LineShown, "250000n81/xonxoff")

	// A program configures and closes the PTY before Read runs.
	f = app(t, p.Path())
	change(t, f, unchanged)
	_ = f.Close()
	p.show("300n81")
	p.want(pty.Opened, "250000n81/xonxoff")
	p.want(pty.LineChanged, "250000n81/xonxoff")
	p.want(pty.Closed, "250000n81/xonxoff")
	opened := make(chan *os.File)
	time.AfterFunc(10*time.Millisecond, func() { opened <- app(t, p.Path()) }) // delayed so that Read first sees a closed PTY
	p.want(pty.Opened, "250000n81/xonxoff")
	wantSpeed(t, wait.Receive(t, "the open", opened), 250000)
}
