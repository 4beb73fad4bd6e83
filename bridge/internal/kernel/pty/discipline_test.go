package pty_test

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/tests/need"
)

// TestDisciplineEndsWithItsProgram uses N_NULL, which every kernel has, and which fails all reads and writes.
func TestDisciplineEndsWithItsProgram(t *testing.T) {
	const null = 27
	r := open(t, pty.Config{})
	first := r.openApp()
	if err := unix.IoctlSetPointerInt(int(first.Fd()), unix.TIOCSETD, null); err != nil {
		need.Skip(t, "set the line discipline N_NULL: "+err.Error())
	}
	r.want(pty.PurgeInput) // the kernel flushes when it changes the discipline
	_ = first.Close()
	r.want(pty.Closed)

	next := r.openApp()
	write(t, next, []byte("hello"))
	r.wantBytes([]byte("hello"))
}

// TestInterruptOnControllingTerminal sets ISIG alone, as a shell's prompt does. The terminal becomes a controlling one
// afterwards, and 0x03 must be data until then.
func TestInterruptOnControllingTerminal(t *testing.T) {
	need.Programs(t, "sleep")
	r := open(t, pty.Config{})
	f := r.openApp()
	change(t, f, func(t *unix.Termios) { t.Lflag |= unix.ISIG })
	r.want(pty.LineChanged)
	write(t, r.pty, []byte{3})
	wantRead(t, f, "\x03")

	program := exec.Command("sleep", "60")
	program.ExtraFiles = []*os.File{f}
	program.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true, Ctty: 3}
	if err := program.Start(); err != nil {
		t.Fatal(err)
	}
	write(t, r.pty, []byte{3})

	exit, ok := errors.AsType[*exec.ExitError](program.Wait())
	if !ok || exit.Sys().(syscall.WaitStatus).Signal() != syscall.SIGINT {
		t.Errorf("the program ended with %v, want an interrupt", exit)
	}
}
