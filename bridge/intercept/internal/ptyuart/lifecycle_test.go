package ptyuart_test

import (
	"context"
	"os"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/wait"
)

// isHungUp reports whether the program's file is hung up within the given time.
func (r *fixture) isHungUp(milliseconds int) bool {
	for {
		fds := []unix.PollFd{{Fd: int32(r.fd)}}
		if _, err := unix.Poll(fds, milliseconds); err != unix.EINTR {
			return fds[0].Revents&unix.POLLHUP != 0
		}
	}
}

func (r *fixture) awaitHangUp() {
	r.Helper()
	if !r.isHungUp(int(wait.Limit.Milliseconds())) {
		r.Fatal("the terminal is not hung up")
	}
	r.must(unix.Close(r.fd))
	r.fd = -1
}

func (r *fixture) wantNote(part string) {
	r.Helper()
	if note := wait.Receive(r, "a note", r.notes); !strings.Contains(note, part) {
		r.Fatalf("the note is %q, want %q", note, part)
	}
}

func TestPathWorksAgainAfterALoss(t *testing.T) {
	r := newFixture(t, session.CapabilityModem)
	result := r.newThread(false).begin(unix.TIOCMIWAIT, unix.TIOCM_CTS)
	r.must(r.main.try(unix.TCSBRK, 0)) // ensures that nothing is still in flight
	r.want("break 0 250ms")

	r.link.Close(session.CloseError{Code: session.CodeRefused})
	if err := wait.Receive(t, "the call's result", result); err != unix.EIO {
		t.Errorf("the wait ends with %v, want EIO", err)
	}
	r.wantNote("hung up")
	r.awaitHangUp()
	if _, err := unix.Open(r.port.Path(), unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0); err != unix.EIO {
		t.Errorf("an open without the device: %v, want EIO", err)
	}
	if pty.CheckLink(pty.Link{Path: r.port.Path()}) == nil {
		t.Error("CheckLink succeeded, want the path to stay reserved")
	}

	r.dials <- struct{}{}
	wait.Receive(t, "the session", r.ready)
	r.wantNote("is back")
	r.open()
	r.write("x")
	r.must(r.setModes(unix.TCSETS, unix.B1200|unix.CS7|unix.PARENB))
	r.want("dtr+rts of dtr+rts", "'x", "1200e71")
	_, _ = r.link.Send([]byte("y"))
	if info, err := os.Stat(r.port.Path()); r.read(1) != "y" || err != nil || info.Mode().Perm() != 0o640 {
		t.Errorf("new PTY: Stat = %v, %v, want mode 0640 and the device's data", info, err)
	}
}

func TestPathStaysHungUpAfterALostTurn(t *testing.T) {
	r := newFixtureWith(t, func(_ *use.Config, o *use.Options) { o.IsWaiter = true }, session.CapabilityModem)
	r.must(r.main.try(unix.TCSBRK, 0)) // ensures that nothing is still in flight
	r.want("break 0 250ms")
	r.dials <- struct{}{} // the device is free again at once
	r.link.Close(session.CloseError{Code: session.CodeKicked})
	r.wantNote("start the job again")
	r.awaitHangUp()
	r.port.AwaitFinalHangUp()
	if _, err := unix.Open(r.port.Path(), unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0); err != unix.EIO {
		t.Errorf("an open after the lost turn: %v, want EIO", err)
	}
}

// DTR must reach the device before a program's first bytes, even if the program opens and writes while the port is
// processing events.
func TestFirstBytesFollowTheOpen(t *testing.T) {
	r := newFixture(t, session.CapabilityModem)
	ctx, stop := context.WithCancel(t.Context())
	var busy sync.WaitGroup
	defer busy.Wait()
	defer stop()
	busy.Go(func() {
		for ctx.Err() == nil {
			r.port.CatchUp()
		}
	})
	for range 200 {
		r.must(unix.Close(r.fd))
		r.fd = -1
		r.want("close")
		r.open()
		r.write("x")
		r.want("dtr+rts of dtr+rts", "'x")
	}
}

func TestBytesWithoutAnOpen(t *testing.T) {
	r := newFixture(t, session.CapabilityModem)
	r.must(unix.Close(r.fd))
	r.fd = -1
	r.want("close")
	r.must(r.port.WriteUnseen("x"))
	r.want("'x")
}

func TestCarrier(t *testing.T) {
	r := newFixture(t, session.CapabilityModem)
	r.setInputs(line.DCD)
	r.setInputs(0) // no hang-up, since CLOCAL is initially set
	const cflag = unix.B1200 | unix.CS7 | unix.PARENB | unix.HUPCL
	r.must(r.setModes(unix.TCSETS, cflag))
	r.setInputs(line.DCD)
	r.setInputs(line.DCD | line.CTS)
	if r.must(r.main.try(unix.TIOCSBRK, 0)); r.isHungUp(0) {
		t.Fatal("the terminal is hung up too early")
	}
	r.setInputs(0)
	r.awaitHangUp()
	r.open()
	if got := r.modes().Cflag &^ unix.CIBAUD; got != cflag|unix.CREAD {
		t.Errorf("c_cflag after reopening = %#o, want %#o", got, cflag|unix.CREAD)
	}
	r.write("x")
	r.want("1200e71", "break 1 0ms", "break 0 0ms", "close", "dtr+rts of dtr+rts", "'x")
}

func TestCustomDivisor(t *testing.T) {
	r := newFixture(t)
	const flags, divisor, base = 4, 6, 7
	var info [18]int32
	r.must(tryAt(r.main, unix.TIOCGSERIAL, &info))
	set := func(speed, by int32) {
		info[flags], info[divisor] = 0x2000|speed, by
		r.must(tryAt(r.main, unix.TIOCSSERIAL, &info))
		var back [18]int32
		if r.must(tryAt(r.main, unix.TIOCGSERIAL, &back)); back != info {
			t.Errorf("TIOCGSERIAL = %v, want %v", back, info)
		}
	}

	set(0x30, info[base]/250000) // a custom divisor applies only at 38400 baud
	r.must(r.setModes(unix.TCSETS, unix.B38400|unix.CS8))
	if got := r.modes().Cflag & unix.CBAUD; got != unix.B38400 {
		t.Errorf("baud rate bits = %#o, want B38400", got)
	}

	set(0x30, info[base]/100000)
	set(0x20, 0)
	set(0, 0)
	set(0x30, 96)
	r.must(r.setModes(unix.TCSETS, unix.B9600|unix.CS8))
	r.want("250000n81", "100000n81", "115200n81", "38400n81", "250000n81", "9600n81")
}

func TestCallsDoNotHangBehindStuckBytes(t *testing.T) {
	r := newFixture(t, session.CapabilityModem)
	r.stall(true)
	r.write("x")
	drain := r.newThread(false).begin(unix.TCSBRK, 1)
	r.must(r.drive(unix.TIOCMBIC, unix.TIOCM_DTR))
	r.must(r.setModes(unix.TCSETS, unix.B1200|unix.CS8|unix.PARENB|unix.PARODD|unix.CMSPAR))
	if len(drain) > 0 || r.lines() != unix.TIOCM_RTS {
		t.Errorf("%d drains have ended and the modem lines are %#x, want 0 and only RTS", len(drain), r.lines())
	}
	r.stall(false)
	r.must(wait.Receive(t, "the drain", drain))
	r.want("'x", "none of dtr")
	r.wantNote("refused the line settings 1200m81")
}

// A blocked call fails before the terminal is hung up. A program that then closes its port at once was still affected,
// unlike one that had closed it before the loss.
func TestProgramsOfAHangUp(t *testing.T) {
	for _, isInCall := range []bool{true, false} {
		r := newFixture(t, session.CapabilityModem)
		r.must(r.main.try(unix.TCSBRK, 0)) // ensures that nothing is still in flight
		r.want("break 0 250ms")
		closePort := func() {
			r.must(unix.Close(r.fd))
			r.fd = -1
		}

		if isInCall {
			result := r.newThread(false).begin(unix.TIOCMIWAIT, unix.TIOCM_CTS)
			r.link.Close(session.CloseError{Code: session.CodeRefused})
			wait.Receive(t, "the call's result", result)
			closePort()
		} else {
			closePort()
			r.want("close")
			r.link.Close(session.CloseError{Code: session.CodeRefused})
		}

		r.awaitNote("hung up")
		r.dials <- struct{}{}
		wait.Receive(t, "the session", r.ready)
		r.awaitNote("can be opened again")
		if got := r.port.HasStranded(); got != isInCall {
			t.Errorf("in a call: %v; the port has noted a program: %v, want the same", isInCall, got)
		}
	}
}
