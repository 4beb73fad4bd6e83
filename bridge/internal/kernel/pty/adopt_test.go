package pty_test

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/mesh/rawio"
	"github.com/serialspan/serialspan/tests/wait"
)

// dupMaster returns a second descriptor of the master, which stays open after the PTY is closed.
func dupMaster(t *testing.T, p *pty.PTY) *os.File {
	t.Helper()
	fd, err := rawio.Duplicate(p)
	if err != nil {
		t.Fatal(err)
	}
	return os.NewFile(uintptr(fd), "master")
}

func suspend(t *testing.T, p *pty.PTY) pty.State {
	t.Helper()
	s, err := p.Suspend()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestAdoptWithState: after Interrupt, Read still returns the bytes that it has already
// taken from the kernel. The next process gets everything that comes later.
func TestAdoptWithState(t *testing.T) {
	config := pty.Config{Link: pty.Link{Path: filepath.Join(t.TempDir(), "tty")}}
	p, err := pty.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the PTY", p)

	f := app(t, p.Path())
	write(t, f, []byte("first"))
	buf := make([]byte, 4096)
	if _, e, err := p.Read(buf); e.What != pty.Opened || err != nil {
		t.Fatalf("Read = %+v, %v, want Opened", e, err)
	}
	reads := func(want string) {
		t.Helper()
		if n, _, err := p.Read(buf); string(buf[:n]) != want || err != nil {
			t.Fatalf("Read = %q, %v, want %q", buf[:n], err, want)
		}
	}

	reads("first")
	write(t, f, []byte("second"))
	change(t, f, baud(unix.B19200, 19200))
	if n, _, err := p.Read(buf[:4]); string(buf[:n]) != "seco" || err != nil {
		t.Fatalf("Read = %q, %v, want seco", buf[:n], err)
	}

	p.Interrupt()
	reads("nd")
	if _, e, err := p.Read(buf); e.What != pty.LineChanged || e.Line.Baud != 19200 || err != nil {
		t.Fatalf("Read = %+v, %v, want LineChanged to 19200 baud", e, err)
	}
	if n, e, err := p.Read(buf); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("Read = %d, %+v, %v, want ErrDeadlineExceeded", n, e, err)
	}

	master := dupMaster(t, p)
	state := suspend(t, p)
	if _, err := p.Suspend(); !errors.Is(err, pty.ErrClosed) {
		t.Errorf("second Suspend = %v, want ErrClosed", err)
	}

	write(t, f, []byte("third"))
	if p, err = pty.Adopt(config, master, &state); err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the PTY", p)
	defer func() { _ = p.Close() }()
	reads("third")

	write(t, p, []byte("answer"))
	if n, err := f.Read(buf); string(buf[:n]) != "answer" || err != nil {
		t.Fatalf("the program read %q, %v, want answer", buf[:n], err)
	}

	_ = f.Close()
	if _, e, err := p.Read(buf); e.What != pty.Closed || err != nil {
		t.Fatalf("Read = %+v, %v, want Closed", e, err)
	}
}

// TestOpenAfterInterrupt: the next process reports an open that comes after Interrupt.
func TestOpenAfterInterrupt(t *testing.T) {
	config := pty.Config{Link: pty.Link{Path: filepath.Join(t.TempDir(), "tty")}}
	p, err := pty.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the PTY", p)

	p.Interrupt()
	write(t, app(t, p.Path()), []byte("hello"))
	buf := make([]byte, 4096)
	if _, e, err := p.Read(buf); e.What != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("Read = %+v, %v, want ErrDeadlineExceeded and no event", e, err)
	}

	master := dupMaster(t, p)
	state := suspend(t, p)
	if p, err = pty.Adopt(config, master, &state); err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the PTY", p)
	defer func() { _ = p.Close() }()
	if _, e, err := p.Read(buf); e.What != pty.Opened || err != nil {
		t.Fatalf("Read = %+v, %v, want Opened", e, err)
	}
}

// TestAdoptFromAnotherMountNamespace checks that a PTY can be adopted after the mount namespace in which it was
// created is gone, as when a service restarts.
func TestAdoptFromAnotherMountNamespace(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root for a mount namespace")
	}

	config := pty.Config{Link: pty.Link{Path: filepath.Join(t.TempDir(), "tty")}}
	type left struct {
		master *os.File
		err    error
	}
	done := make(chan left)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread and its namespace end with the goroutine
		err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNS)
		if err == nil {
			err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
		}
		var p *pty.PTY
		if err == nil {
			p, err = pty.Open(config)
		}
		if err != nil {
			done <- left{err: err}
			return
		}
		master := dupMaster(t, p)
		_, err = p.Suspend()
		done <- left{master, err}
	}()

	l := wait.Receive(t, "the namespace", done)
	if errors.Is(l.err, syscall.EPERM) {
		t.Skip("may not make mount namespaces here")
	}
	if l.err != nil {
		t.Fatal(l.err)
	}

	p, err := pty.Adopt(config, l.master, nil)
	if err != nil {
		t.Fatal(err)
	}
	r := follow(t, p)
	f := r.openApp()
	write(t, f, []byte("hello"))
	r.wantBytes([]byte("hello"))

	write(t, p, []byte("unread"))
	_ = f.Close()
	r.want(pty.Closed)
	f = r.openApp()
	write(t, p, []byte("fresh"))
	buf := make([]byte, 100)
	if n, err := f.Read(buf); string(buf[:n]) != "fresh" || err != nil {
		t.Fatalf("the next program read %q, %v, want fresh", buf[:n], err)
	}
}
