//go:build unix

package port

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.bug.st/serial"
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
)

// Port is an open serial port. Only one goroutine at a time may Read; the other methods are
// safe for concurrent use. The caller of Open must Close the port, also after ErrGone: until
// then the kernel can't reuse its name, such as ttyUSB0.
type Port struct {
	path      string
	pty       bool
	ptyQueue  *ptyQueue // nil unless pty is set
	closeWait time.Duration
	log       *slog.Logger
	file      *file // our own descriptor: all bytes and our ioctls go through it
	closing   chan struct{}
	closeOnce sync.Once
	closeErr  error
	written   atomic.Bool // the chip may hold unsent bytes, because there was a write since the last Drain
	modemRead atomic.Bool // Modem was called since WatchModem has last read the lines

	setMu   sync.Mutex  // held during each change of settings or modem lines
	library serial.Port // a second descriptor, for the settings; nil after Close
	line    line.Settings

	// These fields hold the arguments and results of tryOnce, for TryWrite. The closure is created only
	// once, so that a write does not allocate.
	tryMu    sync.Mutex
	tryBytes []byte
	tryN     int
	tryErr   error
	tryOnce  func(fd uintptr)

	// These fields do the same for Read. Only the goroutine that calls Read uses them.
	readBytes  []byte
	readTaking func()
	readN      int
	readErr    error
	readPark   func(fd uintptr) bool

	takeMu sync.Mutex // held from a call of readTaking until the following read system call returns
}

// Open opens a tty exclusively, in raw mode, with the given settings. It does not wait for a carrier. It
// discards input that arrived earlier. DTR and RTS are on for some milliseconds even if c turns them
// off, because Linux raises them at every open. Errors: *BusyError, ErrNotTTY, ErrGone,
// line.ErrSettings, fs.ErrNotExist, fs.ErrPermission.
func Open(c Config) (*Port, error) {
	p, err := open(c)
	return p, openError(c.Path, err)
}

func open(c Config) (*Port, error) {
	c, err := c.complete()
	if err != nil {
		return nil, err
	}

	p := &Port{path: c.Path, closeWait: c.CloseWait, log: c.Logger, closing: make(chan struct{})}
	p.tryOnce = func(fd uintptr) { p.tryN, p.tryErr = p.write(fd, p.tryBytes) }
	p.readPark = p.readAttempt

	fd, err := openTTY(c.Path)
	if err != nil {
		return nil, err
	}
	p.pty = isPTY(fd)
	if p.file, err = newFile(fd, c.Path); err != nil {
		return nil, err
	}
	if p.pty {
		p.ptyQueue = &ptyQueue{file: p.file}
	}

	if err := p.prepare(c); err != nil {
		p.closeWait = -1
		_ = p.Close()
		return nil, err
	}
	return p, nil
}

// Exists reports whether there is a character device at the path.
func Exists(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// openTTY does step 1 of the package comment. It returns our own descriptor, in raw mode.
func openTTY(path string) (int, error) {
	if err := usedByOther(path); err != nil {
		return -1, err
	}

	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	switch {
	case errors.Is(err, unix.EBUSY):
		return -1, &BusyError{Path: path}
	case isGone(err):
		return -1, fmt.Errorf("%w (%w)", ErrGone, err)
	case err != nil:
		return -1, err
	}

	t, err := getModes(fd)
	if err != nil {
		err = ErrNotTTY
	} else if flockErr := unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB); flockErr != nil {
		busy := &BusyError{Path: path}
		errors.As(lockedByOther(path), &busy) // adds the program's name, if it is visible
		busy.MovedLines = !isPTY(fd)
		err = busy
		if !errors.Is(flockErr, unix.EWOULDBLOCK) {
			err = fmt.Errorf("lock: %w", flockErr)
		}
	} else if isExclusive(fd) {
		err = &BusyError{Path: path, MovedLines: !isPTY(fd)}
	} else {
		// Set raw mode now, without waiting for the library. Until raw mode is set, the tty echoes, and
		// a device would receive its own bytes.
		t.Iflag = 0
		t.Oflag = 0
		t.Lflag = 0
		err = setModes(fd, t)
	}
	if err != nil {
		_ = unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// prepare does the steps 2 to 6 of the package comment.
func (p *Port) prepare(c Config) error {
	_ = p.control(leaveUnusualSpeed) // if this fails, the library's next call reports the error
	library, err := serial.Open(c.Path, libraryMode(c.Line))
	if err != nil {
		return libraryError(err)
	}
	p.library = library

	if err := p.setRest(c.Line); err != nil {
		return err
	}
	// The kernel may have changed bytes that arrived before the tty was raw.
	if err := p.purge(unix.TCIFLUSH); err != nil {
		return err
	}

	if p.pty { // the library's TIOCEXCL would last as long as the master
		_ = p.control(func(fd int) error { return unix.IoctlSetInt(fd, unix.TIOCNXCL, 0) })
	}
	if mask, on := outputsToSet(c.DTR, c.RTS); mask != 0 {
		if err := p.SetModem(mask, on); err != nil && !errors.Is(err, ErrNoModemLines) {
			return err
		}
	}
	return p.tune(c)
}

// Read waits for bytes from the device. It fails with ErrClosed after Close, and with
// ErrGone when the device is gone. It never returns io.EOF.
func (p *Port) Read(b []byte) (int, error) { return p.ReadTaking(b, nil) }

// ReadTaking is like Read, but calls taking right before each system call that may read bytes from the
// driver. This gives the caller a moment that is certainly before the bytes were read. With Read alone,
// it cannot tell whether they were read before or after an event such as PurgeInput. taking must not
// block or wait for a lock, because Close waits for it. It may be nil.
func (p *Port) ReadTaking(b []byte, taking func()) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}

	for {
		p.readBytes = b
		p.readTaking = taking
		err := p.file.Read(p.readPark)
		p.readBytes = nil
		p.readTaking = nil

		switch {
		case err != nil:
			return 0, p.failed("read", err)
		case p.readErr != nil:
			return 0, p.failed("read", p.readErr)
		case p.readN > 0:
			return p.readN, nil
		case !p.repairRead(): // a read of no bytes: the device is gone, or VMIN was changed
			return 0, p.failed("read", io.EOF)
		}
	}
}

// WaitForRead waits until the system call that follows the last call of taking has returned. Bytes that
// arrive after that are read only after another call of taking. WaitForRead does not wait for bytes.
func (p *Port) WaitForRead() {
	p.takeMu.Lock()
	defer p.takeMu.Unlock()
}

// readAttempt tries one read. It returns false if there is nothing to read yet; then Read
// waits and tries again.
func (p *Port) readAttempt(fd uintptr) bool {
	p.takeMu.Lock()
	defer p.takeMu.Unlock()
	if p.readTaking != nil {
		p.readTaking()
	}
	p.readN, p.readErr = read(fd, p.readBytes)
	return p.readErr != unix.EAGAIN
}

// Write gives all bytes to the driver, and blocks while the driver's queue is full. It fails
// with ErrClosed after Close, with ErrGone when the device is gone, and with
// os.ErrDeadlineExceeded at the write deadline.
func (p *Port) Write(b []byte) (int, error) {
	total := 0
	for total < len(b) {
		var n int
		var failed error
		err := p.file.Write(func(fd uintptr) bool {
			n, failed = p.write(fd, b[total:])
			return failed != unix.EAGAIN
		})
		total += n
		p.written.Store(true)
		if err = cmp.Or(err, failed); err != nil {
			return total, p.failed("write", err)
		}
	}
	return total, nil
}

// TryWrite passes bytes to the driver with one non-blocking system call, and returns how many the driver
// accepted. Fewer than len(b) without an error means that the driver's queue is full. TryWrite does not
// wait for a running Write, so use only one of them at a time. Errors: ErrGone, ErrClosed.
func (p *Port) TryWrite(b []byte) (int, error) {
	p.tryMu.Lock()
	defer p.tryMu.Unlock()
	p.tryBytes = b
	p.tryN = 0
	p.tryErr = nil
	err := p.file.Control(p.tryOnce)
	p.tryBytes = nil
	p.written.Store(true)
	switch {
	case err != nil:
		return 0, ErrClosed
	case p.tryErr == unix.EAGAIN:
		return 0, nil
	case p.tryErr != nil:
		return p.tryN, p.failed("write", p.tryErr)
	}
	return p.tryN, nil
}

// SetWriteDeadline sets when a blocked Write gives up. The zero time means never.
func (p *Port) SetWriteDeadline(t time.Time) error {
	if err := p.file.SetWriteDeadline(t); err != nil {
		return p.failed("set deadline", err)
	}
	return nil
}

// Queued returns how many bytes the driver has not sent yet. It does not count bytes in the chip's
// buffer, or bytes that a PTY's master has not read. Errors: ErrGone, ErrClosed.
func (p *Port) Queued() (int, error) {
	var queued int
	err := p.control(func(fd int) error {
		var err error
		queued, err = outputQueue(fd)
		return err
	})
	if err != nil {
		return 0, p.failed("ask", err)
	}
	return queued + p.ptyQueue.len(), nil
}

// Close closes the port. Blocked calls of Read, Write, Drain and Break return ErrClosed. Bytes that the
// driver has not sent after Config.CloseWait are dropped. Otherwise a device that pauses our output with
// flow control would block Close for half a minute. DTR and RTS stay as they are. Later calls do
// nothing.
func (p *Port) Close() error {
	p.closeOnce.Do(func() {
		close(p.closing)
		// Unblock readers and writers before closing the descriptor.
		_ = p.file.SetReadDeadline(time.Unix(1, 0))
		_ = p.file.SetWriteDeadline(time.Unix(1, 0))
		p.waitSent()

		p.setMu.Lock()
		library := p.library
		p.library = nil
		p.setMu.Unlock()

		if library != nil {
			p.closeErr = library.Close()
		}
		if err := p.file.Close(); p.closeErr == nil {
			p.closeErr = err
		}
		if p.closeErr != nil {
			p.closeErr = fmt.Errorf("close port %q: %w", p.path, p.closeErr)
		}
	})
	return p.closeErr
}

// waitSent waits up to closeWait until the driver has sent its bytes, then drops the rest.
func (p *Port) waitSent() {
	ticker := time.NewTicker(5 * time.Millisecond)
	defer ticker.Stop()
	for deadline := time.Now().Add(p.closeWait); ; <-ticker.C {
		queued, err := p.Queued()
		if err != nil || queued == 0 {
			return
		}
		if !time.Now().Before(deadline) { // monotonic
			p.log.Warn("bytes not sent at close", "path", p.path, "bytes", queued)
			p.ptyQueue.discard()
			_ = p.control(func(fd int) error { return flush(fd, unix.TCOFLUSH) })
			return
		}
	}
}

// failed adds the verb and the path to an error, and maps it to an error that callers can test for.
func (p *Port) failed(verb string, err error) error {
	select {
	case <-p.closing:
		return ErrClosed
	default:
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("%s port %q: %w", verb, p.path, os.ErrDeadlineExceeded)
	case errors.Is(err, os.ErrClosed), errors.Is(err, ErrClosed):
		return ErrClosed
	case errors.Is(err, io.EOF), isGone(err):
		return fmt.Errorf("%s port %q: %w", verb, p.path, ErrGone)
	}
	return fmt.Errorf("%s port %q: %w", verb, p.path, err)
}

func isGone(err error) bool {
	return errors.Is(err, unix.EIO) || errors.Is(err, unix.ENXIO) || errors.Is(err, unix.ENODEV)
}

// control runs f with our descriptor. The descriptor can't be closed or reused meanwhile.
func (p *Port) control(f func(fd int) error) error {
	var err error
	if p.file.Control(func(fd uintptr) { err = f(int(fd)) }) != nil {
		return ErrClosed
	}
	return err
}
