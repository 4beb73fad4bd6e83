package lab

import (
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TTY is a fake serial device backed by a PTY. The agent opens the slave, and the test acts as the device by
// reading and writing the master. Reads and writes are safe for concurrent use.
type TTY struct {
	// Path is the slave's path, "/dev/pts/N". It stays valid until the test ends.
	Path string

	master *os.File
	slave  *os.File // keeps the master readable while nobody has the device open
}

// NewTTY creates a TTY in raw mode.
func NewTTY(tb testing.TB) *TTY {
	tb.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		tb.Fatalf("make a PTY: %v", err)
	}
	tb.Cleanup(func() { _ = master.Close() })

	var number int
	err = control(master, func(fd int) (err error) {
		if number, err = unix.IoctlGetInt(fd, unix.TIOCGPTN); err != nil {
			return err
		}
		return unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	})
	if err != nil {
		tb.Fatalf("make a PTY: %v", err)
	}

	t := &TTY{Path: fmt.Sprintf("/dev/pts/%d", number), master: master}
	t.slave = OpenTTY(tb, t.Path)
	return t
}

// Read reads bytes that were sent to the device. It blocks until there are some, and returns os.ErrClosed when the
// test ends.
func (t *TTY) Read(p []byte) (int, error) { return t.master.Read(p) }

// Write sends p from the device. It blocks while the tty's buffer is full.
func (t *TTY) Write(p []byte) (int, error) { return t.master.Write(p) }

// SetDeadline sets the deadline for Read and Write.
func (t *TTY) SetDeadline(when time.Time) error { return t.master.SetDeadline(when) }

// Unplug removes the tty, which hangs up any process that has it open. Its Path may then be reused.
func (t *TTY) Unplug() {
	_ = t.master.Close()
	_ = t.slave.Close()
}

// OpenTTY opens the tty at path in raw mode, like an application. The file supports deadlines, and is closed when
// the test ends.
func OpenTTY(tb testing.TB, path string) *os.File {
	tb.Helper()
	f, err := TryTTY(path)
	if err != nil {
		tb.Fatalf("open tty: %v", err)
	}
	tb.Cleanup(func() { _ = f.Close() })
	return f
}

// TryTTY is like OpenTTY, but returns an error instead of failing the test. The caller must close the file.
func TryTTY(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}

	err = control(f, func(fd int) error {
		t, err := unix.IoctlGetTermios(fd, unix.TCGETS)
		if err != nil {
			return err
		}

		// cfmakeraw(3); VMIN 1: a read returns as soon as there is a byte.
		t.Iflag &^= unix.IGNBRK | unix.BRKINT | unix.PARMRK | unix.ISTRIP | unix.INLCR | unix.IGNCR | unix.ICRNL | unix.IXON
		t.Oflag &^= unix.OPOST
		t.Lflag &^= unix.ECHO | unix.ECHONL | unix.ICANON | unix.ISIG | unix.IEXTEN
		t.Cflag = t.Cflag&^(unix.CSIZE|unix.PARENB) | unix.CS8
		t.Cc[unix.VMIN], t.Cc[unix.VTIME] = 1, 0
		return unix.IoctlSetTermios(fd, unix.TCSETS, t)
	})
	if err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("make %s raw: %w", path, err)
	}
	return f, nil
}

func control(f *os.File, call func(fd int) error) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var inner error
	if err := raw.Control(func(fd uintptr) { inner = call(int(fd)) }); err != nil {
		return err
	}
	return inner
}
