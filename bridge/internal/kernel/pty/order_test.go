package pty_test

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/tests/need"
	"github.com/serialspan/serialspan/tests/wait"
)

// late is a PTY that is read only on demand, to simulate an agent that is scheduled late.
type late struct {
	*pty.PTY
	t    *testing.T
	app  *os.File
	baud uint32 // baud rate in the latest event
}

func openLate(t *testing.T) *late {
	t.Helper()
	l := openLocked(t)
	l.Dedicate()
	return l
}

// openLocked is openLate for a goroutine that is locked to its thread.
func openLocked(t *testing.T) *late {
	t.Helper()
	p, err := pty.Open(pty.Config{})
	if err != nil {
		t.Fatal(err)
	}
	return readLate(t, p)
}

func readLate(t *testing.T, p *pty.PTY) *late {
	limit := time.AfterFunc(wait.Limit, p.Interrupt)
	t.Cleanup(func() {
		limit.Stop()
		_ = p.Close()
	})
	return &late{PTY: p, t: t, baud: p.Last().Line.Baud}
}

// until reads until the given event occurs, or until data arrives if kinds is 0.
func (l *late) until(kinds pty.EventKinds) {
	l.t.Helper()
	for {
		n, e, err := l.Read(make([]byte, 64))
		if err != nil {
			l.t.Fatalf("Read, waiting for %d: %v", kinds, err)
		}
		if e.What != 0 {
			l.baud = e.Line.Baud
		}
		if n > 0 && kinds == 0 || e.What&kinds != 0 {
			return
		}
		if n > 0 || e.What.Has(pty.Closed) {
			l.t.Fatalf("Read gives %d bytes and %+v, want %d", n, e, kinds)
		}
	}
}

// begin opens the PTY as a program and sends one byte through it.
func (l *late) begin() {
	l.t.Helper()
	l.app = app(l.t, l.Path())
	l.until(pty.Opened)
	l.pass()
}

func (l *late) pass() {
	l.t.Helper()
	write(l.t, l.app, []byte{0})
	l.until(0)
}

// awaitSlave sends bytes until the PTY has opened its own slave.
func (l *late) awaitSlave() {
	l.t.Helper()
	for !l.HoldsSlave() {
		l.pass()
	}
}

// plays performs the listed calls as the program. It reports whether the byte was read with the baud rate that was
// set when it was written.
func (l *late) plays(calls string, edit func(*unix.Termios)) bool {
	l.t.Helper()
	rate, written := l.baud, uint32(0)
	for call := range strings.FieldsSeq(calls) {
		var err error
		switch call {
		case "set":
			rate = 1000 + (rate+1)%1000
			change(l.t, l.app, func(s *unix.Termios) { baud(unix.BOTHER, rate)(s); edit(s) })
		case "write":
			written = rate
			write(l.t, l.app, []byte{1})
		case "drain":
			err = unix.IoctlSetInt(int(l.app.Fd()), unix.TCSBRK, 1)
		case "flush":
			err = unix.IoctlSetInt(int(l.app.Fd()), unix.TCFLSH, unix.TCIFLUSH)
		}
		if err != nil {
			l.t.Fatal(err)
		}
	}

	l.until(0)
	isRight := l.baud == written
	if l.baud != rate {
		l.until(pty.LineChanged)
	}
	return isRight
}

var orders = []string{"set write", "write drain set", "flush set write", "flush write drain set", "set flush write", "write drain flush set"}

func keepModes(*unix.Termios) {}

func TestBytesKeepTheirSpeed(t *testing.T) {
	for name, edit := range map[string]func(*unix.Termios){
		"with EXTPROC":      keepModes,
		"c_lflag = 0":       func(s *unix.Termios) { s.Lflag = 0 }, // like digitemp; the kernel then reports no changes
		"with line editing": func(s *unix.Termios) { s.Lflag = unix.ICANON },
	} {
		l := openLate(t)
		l.begin()
		l.awaitSlave()
		for _, before := range orders {
			for _, calls := range orders {
				if !l.plays(before, edit) || !l.plays(calls, edit) {
					t.Errorf("%s: %q, then %q: a byte was read with the wrong baud rate", name, before, calls)
				}
			}
		}
		if err := l.OrderProblem(); err != nil {
			t.Errorf("%s: OrderProblem = %v, want nil", name, err)
		}
	}
}

// If the PTY cannot open its own slave, it cannot tell after a flush whether tcsetattr or write came first.
// OrderProblem must report that.
func TestOrderWithoutTheSlave(t *testing.T) {
	l := openLate(t)
	l.begin()
	l.Record("master")
	pty.AwaitEvents(t) // a late event for closing the slave would clear the EBUSY error
	for _, calls := range []string{"set write", "write drain set", "write drain flush set"} {
		if !l.plays(calls, keepModes) || l.OrderProblem() != nil {
			t.Errorf("%q: wrong baud rate, or OrderProblem = %v, want nil", calls, l.OrderProblem())
		}
	}
	if isRight := l.plays("flush set write", keepModes); !isRight || !errors.Is(l.OrderProblem(), unix.EBUSY) {
		t.Errorf("after a flush: right baud rate = %v, OrderProblem = %v, want true and EBUSY", isRight, l.OrderProblem())
	}
}

func TestOrderOfTooManyTerminals(t *testing.T) {
	all := make([]*late, pty.MaxRecorders+1)
	for i := range all {
		all[i] = openLate(t)
		all[i].begin()
	}
	last := all[pty.MaxRecorders]
	if !last.plays("write drain set", keepModes) || last.OrderProblem() == nil {
		t.Errorf("without a recorder: wrong baud rate, or OrderProblem = %v, want an error", last.OrderProblem())
	}
	for _, l := range []*late{all[0], last} {
		_ = l.app.Close()
		l.until(pty.Closed)
	}
	if last.begin(); !last.plays("set write", keepModes) || last.OrderProblem() != nil {
		t.Errorf("with a free recorder: wrong baud rate, or OrderProblem = %v, want nil", last.OrderProblem())
	}
}

// Holding the slave open must neither hide the program's last close nor cause a false one.
func TestLastCloseWithTheSlave(t *testing.T) {
	l := openLate(t)
	for range 50 {
		l.begin()
		l.awaitSlave()
		first := l.app
		l.app = app(t, l.Path())
		_ = first.Close()
		l.pass() // fails on a Closed event
		l.awaitSlave()
		write(t, l.app, []byte{1})
		_ = l.app.Close()
		l.until(0)
		l.until(pty.Closed)
	}

	l.begin()
	l.awaitSlave()
	holder := exec.Command("sleep", "600")
	holder.Stdin = l.app
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}

	l.pass()
	_ = l.app.Close()
	_ = holder.Process.Kill()
	_ = holder.Wait()
	l.until(pty.Closed)
}

func TestLastCloseAfterHangUp(t *testing.T) {
	need.SysAdmin(t) // for TIOCVHANGUP
	l := openLate(t)
	l.begin()
	l.awaitSlave()
	if err := unix.IoctlSetInt(int(l.app.Fd()), unix.TIOCVHANGUP, 0); err != nil {
		t.Fatal(err)
	}
	_ = l.app.Close()
	l.until(pty.Closed)
	l.begin()
}

// Suspend closes the PTY's own slave, so that the next agent sees the last close regardless of its version.
func TestSuspendClosesTheSlave(t *testing.T) {
	l := openLate(t)
	l.begin()
	l.awaitSlave()
	master := dupMaster(t, l.PTY)
	defer master.Close()
	suspend(t, l.PTY)
	_ = l.app.Close()
	fds := []unix.PollFd{{Fd: int32(master.Fd())}}
	for fds[0].Revents == 0 {
		if n, err := unix.Poll(fds, int(wait.Limit.Milliseconds())); n == 0 && err == nil {
			t.Fatal("the master is not hung up")
		}
	}
}

// BenchmarkOrder measures the CPU time of a round trip, program included, for each recording mode. The modes are
// interleaved so that they run under the same load.
func BenchmarkOrder(b *testing.B) {
	const turn = 200
	kinds := []string{"nothing", "master", "slave"}
	apps, spent := make([]int, len(kinds)), make([]int64, len(kinds))
	var echoes sync.WaitGroup
	defer echoes.Wait()

	for i, kind := range kinds {
		p, err := pty.Open(pty.Config{})
		if err != nil {
			b.Fatal(err)
		}
		defer p.Close()
		if apps[i], err = unix.Open(p.Path(), unix.O_RDWR|unix.O_NOCTTY, 0); err != nil {
			b.Fatal(err)
		}
		defer unix.Close(apps[i])

		echoes.Go(func() {
			buf := make([]byte, 4096)
			for {
				n, e, err := p.Read(buf)
				switch {
				case err != nil:
					return
				case n > 0:
					_, _ = p.TryWrite(buf[:n])
				case e.What.Has(pty.Opened) && kind != "slave":
					p.Record(kind)
				}
			}
		})
	}

	used := func() int64 {
		var now unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &now)
		return now.Nano()
	}
	one := []byte{0}
	for b.Loop() {
		for i, fd := range apps {
			began := used()
			for range turn {
				_, _ = unix.Write(fd, one)
				if _, err := unix.Read(fd, one); err != nil {
					b.Fatal(err)
				}
			}
			spent[i] += used() - began
		}
	}

	for i, kind := range kinds {
		b.ReportMetric(float64(spent[i])/float64(b.N*turn), "cpu-ns/"+kind)
	}
}

// A single wake-up can cover both data and a later close. Read must deliver all of it.
func TestNothingWaitsBehindBytes(t *testing.T) {
	l := openLate(t)
	l.begin()
	l.awaitSlave()
	write(t, l.app, make([]byte, 200))
	for got := 0; got < 200; {
		n, _, err := l.Read(make([]byte, 64))
		if got += n; err != nil {
			t.Fatalf("after %d bytes: %v", got, err)
		}
	}
	write(t, l.app, []byte{1})
	_ = l.app.Close()
	l.until(0)
	l.until(pty.Closed)
}
