package pty_test

import (
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/tests/wait"
)

func baudWithoutEXTPROC(rate uint32) func(*unix.Termios) {
	return func(t *unix.Termios) { baud(unix.BOTHER, rate)(t); t.Lflag = 0 }
}

// TestSecondChangeIsKept mimics node-serialport, which clears EXTPROC in one call and sets the baud rate in the
// next. The second change must never be lost. The delay between the calls varies, to hit different stages of Read.
func TestSecondChangeIsKept(t *testing.T) {
	const rounds = 3000
	r := open(t, pty.Config{})
	lost := 0
	for i := range rounds {
		rate := uint32(1000 + i)
		f := r.openApp()
		change(t, f, func(t *unix.Termios) { t.Lflag = unix.EXTPROC }) // as on a new terminal
		change(t, f, func(t *unix.Termios) { t.Lflag = 0 })
		for start := time.Now(); time.Since(start) < time.Duration(i%100)*time.Microsecond; {
		}
		change(t, f, baud(unix.BOTHER, rate))
		write(t, f, []byte("x"))

		var last pty.Event
		for g := r.next(); len(g.bytes) == 0; g = r.next() {
			last = g.event
		}
		if last.Line.Baud != rate {
			lost++
		}

		_ = f.Close()
		for r.next().event.What != pty.Closed {
		}
	}

	if lost > 0 {
		t.Errorf("the first byte had the old baud rate in %d of %d rounds", lost, rounds)
	}
}

// TestChangesAroundARepair checks that Read detects changes both before and after it restores EXTPROC.
func TestChangesAroundARepair(t *testing.T) {
	r := open(t, pty.Config{})
	f := r.openApp()
	set := func(rate uint32) {
		t.Helper()
		change(t, f, baudWithoutEXTPROC(rate))
		if e := r.want(pty.LineChanged); e.Line.Baud != rate {
			t.Fatalf("event with %v, want %d", e.Line, rate)
		}
	}

	set(300)
	set(250000)
	awaitRepair(t, f)
	write(t, f, []byte("x"))
	r.wantBytes([]byte("x"))

	set(1234567)
	start := time.Now()
	set(57600)
	awaitRepair(t, f)
	if took := time.Since(start); took < 20*time.Millisecond {
		t.Errorf("the repair came %v after a change; the app may not have finished its changes", took)
	}
}

// awaitRepair waits until the app's terminal has EXTPROC again. The kernel has no event for that.
func awaitRepair(t *testing.T, f *os.File) {
	t.Helper()
	wait.Until(t, "EXTPROC", func() bool {
		modes, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS2)
		if err != nil {
			t.Fatal(err)
		}
		return modes.Lflag&unix.EXTPROC != 0
	})
}

// TestBytesPassBeforeTheRepair checks that bytes pass unchanged right after a program clears EXTPROC and sets a
// mode that would otherwise alter them.
func TestBytesPassBeforeTheRepair(t *testing.T) {
	for name, modes := range map[string]unix.Termios{
		"raw": {}, "isig": {Lflag: unix.ISIG}, "ixon": {Iflag: unix.IXON}, "parmrk": {Iflag: unix.PARMRK},
	} {
		t.Run(name, func(t *testing.T) {
			r := open(t, pty.Config{})
			f := r.openApp()
			change(t, f, func(t *unix.Termios) {
				baud(unix.B300, 300)(t)
				t.Iflag, t.Lflag = modes.Iflag, modes.Lflag
				t.Cc[unix.VSTART], t.Cc[unix.VSTOP] = 0x11, 0x13
			})
			r.want(pty.LineChanged)

			const data = "a\x03\x7f\x13\x11\xff\r\n"
			write(t, r.pty, []byte(data+"more, so that the read ends if bytes are dropped\n"))
			have := make([]byte, len(data))
			if _, err := io.ReadFull(f, have); err != nil || string(have) != data {
				t.Errorf("the app reads %q, %v, want %q", have, err, data)
			}

			write(t, f, []byte("no echo"))
			r.wantBytes([]byte("no echo"))
		})
	}
}

// TestShortAppsBeforeTheRepair runs two programs that each close the PTY before Read runs. Both baud rates must be
// reported, although the kernel sends no event for the second change.
func TestShortAppsBeforeTheRepair(t *testing.T) {
	p, err := pty.Open(pty.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = p.Close() }()
	defer time.AfterFunc(wait.Limit, p.Interrupt).Stop()
	for _, rate := range []uint32{300, 1200} {
		f := app(t, p.Path())
		change(t, f, baudWithoutEXTPROC(rate))
		_ = f.Close()
		for _, want := range []pty.EventKinds{pty.Opened, pty.Closed} {
			if _, e, err := p.Read(make([]byte, pty.MinRead)); e.What != want || e.Line.Baud != rate || err != nil {
				t.Fatalf("Read = %+v, %v, want event %d with %d baud", e, err, want, rate)
			}
		}
	}
}

// TestInterruptBeforeTheRepair checks that Interrupt is not undone by the deadlines that Read sets while waiting
// to restore EXTPROC.
func TestInterruptBeforeTheRepair(t *testing.T) {
	for range 50 {
		r := open(t, pty.Config{})
		change(t, r.openApp(), baudWithoutEXTPROC(300))
		r.want(pty.LineChanged)
		r.pty.Interrupt()
		if g := wait.Receive(t, "the end of Read", r.c); !errors.Is(g.err, os.ErrDeadlineExceeded) {
			t.Fatalf("Read after Interrupt = %+v, want ErrDeadlineExceeded", g)
		}
	}
}
