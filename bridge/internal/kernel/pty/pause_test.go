package pty_test

import (
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
)

// openRaw opens the terminal without blocking, and waits until the package holds its slave.
func (r *reader) openRaw() (fd int) {
	r.t.Helper()
	fd, err := unix.Open(r.pty.Path(), unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		r.t.Fatal(err)
	}
	r.want(pty.Opened)
	_, _ = unix.Write(fd, []byte("first"))
	r.wantBytes([]byte("first"))
	return fd
}

func TestPausedProgramReadsButCannotWrite(t *testing.T) {
	r := open(t, pty.Config{})
	fd := r.openRaw()
	defer unix.Close(fd)

	resume, ok := r.pty.PauseOutput()
	if !ok {
		t.Fatal("the output cannot be paused")
	}
	if _, err := unix.Write(fd, []byte("early")); !errors.Is(err, unix.EAGAIN) {
		t.Errorf("a write in the pause returned %v, want EAGAIN", err)
	}
	write(t, r.pty, []byte("x"))
	if n, _, isKnown := r.pty.Unread(); n != 1 || !isKnown {
		t.Errorf("%d bytes are unread, known: %t; want 1 and true", n, isKnown)
	}

	resume()
	if _, err := unix.Write(fd, []byte("later")); err != nil {
		t.Fatal(err)
	}
	r.wantBytes([]byte("later"))
}

func TestLastCloseIgnoresOtherPrograms(t *testing.T) {
	r := open(t, pty.Config{})
	holder := r.openRaw()
	_ = app(t, r.pty.Path()).Close()
	if at := r.pty.LastClose(); !at.IsZero() {
		t.Errorf("the last close was at %v, although a program still has the terminal open", at)
	}
	_ = unix.Close(holder)
	r.want(pty.Closed)

	alone := open(t, pty.Config{})
	fd, began := alone.openRaw(), time.Now()
	_ = unix.Close(fd)
	if at := alone.pty.LastClose(); at.Before(began) {
		t.Errorf("the last close was at %v, want one after %v", at, began)
	}
}
