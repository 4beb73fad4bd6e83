package pty_test

import (
	"errors"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/tests/need"
)

// dropAdmin drops CAP_SYS_ADMIN on the calling thread, as the systemd unit does for the agent.
func dropAdmin(t *testing.T) {
	runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
	header, sets := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
	err := unix.Capget(&header, &sets[0])
	if sets[0].Effective &^= 1 << unix.CAP_SYS_ADMIN; err == nil {
		err = unix.Capset(&header, &sets[0])
	}
	if err != nil {
		t.Fatal(err)
	}
}

func claim(t *testing.T, f *os.File) {
	t.Helper()
	if err := unix.IoctlSetInt(int(f.Fd()), unix.TIOCEXCL, 0); err != nil {
		t.Fatal(err)
	}
}

func isExclusive(t *testing.T, f *os.File) bool {
	t.Helper()
	flag, err := unix.IoctlGetUint32(int(f.Fd()), unix.TIOCGEXCL)
	if err != nil {
		t.Fatal(err)
	}
	return flag != 0
}

func TestExclusiveEndsWithTheLastClose(t *testing.T) {
	need.SysAdmin(t) // to open an exclusive terminal
	l := openLate(t)
	l.begin()
	claim(t, l.app)
	_ = app(t, l.Path()).Close()
	if l.pass(); !isExclusive(t, l.app) {
		t.Error("TIOCEXCL was cleared when a second program closed the PTY")
	}
	_ = l.app.Close()
	l.until(pty.Closed)
	if isExclusive(t, app(t, l.Path())) {
		t.Error("TIOCEXCL is still set after the last close")
	}
}

func TestExclusiveWithoutAdmin(t *testing.T) {
	dropAdmin(t)
	wantEnd := func(l *late) {
		t.Helper()
		if n, e, err := l.Read(make([]byte, 64)); !errors.Is(err, pty.ErrExclusive) {
			t.Errorf("Read = %d, %+v, %v, want ErrExclusive", n, e, err)
		}
	}

	for _, isKilled := range []bool{false, true} {
		l := openLocked(t)
		l.begin()
		claim(t, l.app)

		master := dupMaster(t, l.PTY)
		state := new(suspend(t, l.PTY))
		if isKilled {
			state = nil
		}
		p, err := pty.Adopt(pty.Config{}, master, state)
		if err != nil {
			t.Fatalf("killed %v: %v", isKilled, err)
		}

		next := readLate(t, p)
		next.app = l.app
		if next.pass(); !isExclusive(t, l.app) {
			t.Error("TIOCEXCL was cleared by the restart")
		}

		write(t, l.app, []byte{1})
		_ = l.app.Close()
		next.until(0)
		next.until(pty.Closed)
		wantEnd(next)
	}

	unnoticed := openLocked(t)
	f := app(t, unnoticed.Path())
	claim(t, f)
	_ = f.Close()
	wantEnd(unnoticed)
}
