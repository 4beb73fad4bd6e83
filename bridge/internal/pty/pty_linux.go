package pty

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernellimit"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// ErrClosed is the error of all methods after Close. It unwraps to net.ErrClosed.
var ErrClosed = fmt.Errorf("pseudoterminal closed: %w", net.ErrClosed)

// ErrNotOpen is the error of Write and TryWrite while no app has the pseudoterminal open.
// Otherwise the kernel would keep the bytes for the next app.
var ErrNotOpen = errors.New("no app has the pseudoterminal open")

// Config describes a pseudoterminal. The zero value makes one for our own user, without a link.
type Config struct {
	Link Link          // a symbolic link to make; zero: none
	Mode fs.FileMode   // permission bits of the node; 0: 0600, or 0660 with a GID
	UID  int           // owner of the node; 0: the user of this process
	GID  int           // group of the node; 0: as the mount options of devpts say
	Line line.Settings // initial settings; no app can change data bits and parity; zero: line.Default
}

// PTY is a pseudoterminal. Only one goroutine may Read; the other methods are safe for
// concurrent use. The caller of Open must Close it.
type PTY struct {
	path         string
	link         Link
	opensByPath  bool // see findNode
	master       *rawio.File
	watch        *watch
	prepareTimer *time.Timer // runs prepareOpen; it exists as long as watch
	order        order
	closeOnce    sync.Once
	closeErr     error
	closedModes  *unix.Termios // as Close found them; nil: unknown

	opened        atomic.Bool // an app has it open; changed with mu held
	pollsModes    atomic.Bool // when Read last looked, the modes needed a repair, or the kernel reported no changes
	isCustomFrame atomic.Bool // hasFrame of Config.Line, or of the last Show
	// skipNextReport: the kernel's next report of settings needs no event of its own. It is about a
	// repair, or about a change that Read has returned already.
	skipNextReport atomic.Bool
	toShow         atomic.Pointer[line.Settings] // from Show; nil: it was not called
	// isReading: Read may have taken something from the master that its caller has not dealt with.
	isReading atomic.Bool
	// isFlushed: the same for the report of an input flush.
	isFlushed atomic.Bool
	opens     atomic.Int32 // as inotify has reported them, the package's own included; only noteUse changes it
	holders   holders
	// closedByProgram: an app has closed since checkExclusive ran. closedByUs: the next close of a reader
	// is that of withSlave.
	closedByProgram, closedByUs atomic.Bool

	// mu is held during each write system call, so that none begins after opened became
	// false. It is also held while the modes of a closed terminal are changed or examined.
	// The fields below are arguments and results of tryOnce. All closures here are
	// made only once, so that writes allocate nothing.
	mu       sync.Mutex
	tryBytes []byte
	tryN     int
	tryErr   error
	tryOnce  func(fd uintptr)

	// The same for Write; writeMu lets only one run at a time.
	writeMu   sync.Mutex
	writeRest []byte
	writeN    int
	writeErr  error
	writePark func(fd uintptr) bool
	// flushPolls is how often the present Write has waited for the caller of Read.
	flushPolls int
	isOverdue  atomic.Bool // the write deadline was set to a time that has passed

	reader reader
}

// Open makes a pseudoterminal: raw, without echo, in packet mode with EXTPROC. The link comes
// last, when everything is ready. Errors may wrap ErrLinkTaken.
func Open(c Config) (*PTY, error) {
	p, err := newPTY(&c)
	if err != nil {
		return nil, fmt.Errorf("open pseudoterminal: %w", err)
	}
	if err := c.Link.check(); err != nil {
		return nil, err
	}
	if err := p.openMaster(); err != nil {
		return nil, fmt.Errorf("open pseudoterminal: %w", err)
	}
	if err := p.prepare(c); err != nil {
		_ = p.Close()
		return nil, fmt.Errorf("open pseudoterminal: %w", err)
	}
	if err := c.Link.make(p.path); err != nil {
		_ = p.Close()
		return nil, err
	}
	return p, nil
}

func (p *PTY) openMaster() error {
	ptmx := "/dev/ptmx"
	if p.link.Devpts != "" {
		ptmx = p.link.Devpts + "/ptmx"
	}
	var fd int
	var err error
	if number := p.link.wantedNumber(); number > 0 {
		fd, err = spares.acquire(ptmx, number)
	} else {
		fd, err = openPtmx(ptmx)
	}
	if err != nil {
		return fmt.Errorf("open %s: %w", ptmx, kernellimit.PTYs(err))
	}
	p.path, err = p.link.nodeOf(fd)
	if err == nil {
		err = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		_ = unix.Close(fd)
		return fmt.Errorf("unlock slave: %w", err)
	}
	p.master, err = rawio.NewFile(fd, ptmx)
	return err
}

// prepare sets up everything but the link.
func (p *PTY) prepare(c Config) error {
	err := p.control(func(fd int) error {
		// A master has POLLHUP while its slave is not open, but only after the slave was
		// opened once. So open and close it: from now on POLLHUP means that no app has it
		// open.
		peer, err := p.openPeer(fd)
		if err != nil {
			return err
		}
		defer func() { _ = unix.Close(peer) }()
		if err := checkNode(peer, p.path); err != nil {
			return err
		}
		if err := setInitial(fd, c.Line); err != nil {
			return fmt.Errorf("configure terminal: %w", err)
		}
		return unix.IoctlSetPointerInt(fd, unix.TIOCPKT, 1)
	})
	if err != nil {
		return err
	}
	if err := setNode(p.path, c); err != nil {
		return err
	}
	if err := p.control(func(fd int) error { return p.reader.snapshot(fd, &p.reader.last) }); err != nil {
		return fmt.Errorf("read terminal: %w", err)
	}
	return p.openWatch()
}

func (p *PTY) openWatch() (err error) {
	p.prepareTimer = time.AfterFunc(time.Hour, p.prepareOpen)
	p.prepareTimer.Stop()
	if p.watch, err = openWatch(p.path, p.handleWatchEvent); err == nil {
		p.prepareSoon()
	}
	return err
}

// handleWatchEvent gets the events of the watch.
func (p *PTY) handleWatchEvent(mask uint32) {
	p.holders.invalidate()
	if mask&unix.IN_OPEN != 0 {
		p.opens.Add(1)
		p.order.slave.noteOpen()
	} else {
		p.opens.Store(max(p.opens.Load()-1, 0)) // an adopted terminal was opened before
		p.order.slave.release()
		if mask != unix.IN_CLOSE_NOWRITE || !p.closedByUs.Swap(false) {
			p.closedByProgram.Store(true)
		}
	}
	p.prepareSoon()
}

// closeMaster closes the master, and what Read needs beside it.
func (p *PTY) closeMaster() error {
	err := p.master.Close() // waits for control
	p.order.end()
	instances.closeUnused()
	return err
}

func (p *PTY) closeWatch() error {
	defer p.prepareTimer.Stop()
	return p.watch.Close()
}

// checkNode checks that path is our slave. In some containers it is a terminal with the same
// number in another devpts.
func checkNode(peer int, path string) error {
	var ours, found unix.Stat_t
	if err := unix.Fstat(peer, &ours); err != nil {
		return fmt.Errorf("stat slave: %w", err)
	}
	if err := unix.Stat(path, &found); err != nil {
		return fmt.Errorf("stat %q: %w", path, err)
	}
	if ours.Dev != found.Dev || ours.Ino != found.Ino {
		return fmt.Errorf("stat %q: it belongs to a different devpts than /dev/ptmx", path)
	}
	return nil
}

func setNode(path string, c Config) error {
	mode := c.Mode.Perm()
	switch {
	case mode != 0:
	case c.GID != 0:
		mode = 0o660
	default:
		mode = 0o600
	}
	if c.UID != 0 || c.GID != 0 {
		uid, gid := cmp.Or(c.UID, -1), cmp.Or(c.GID, -1)
		if err := os.Chown(path, uid, gid); err != nil {
			return fmt.Errorf("change terminal owner to user %d, group %d: %w", uid, gid, err)
		}
	}
	if err := os.Chmod(path, mode); err != nil {
		return fmt.Errorf("set mode of terminal: %w", err)
	}
	return nil
}

// Path returns the path at which apps open the pseudoterminal: the link if there is one,
// otherwise the node. It stays the same until Close.
func (p *PTY) Path() string {
	return cmp.Or(p.link.Path, p.path)
}

// Node returns the path of the terminal itself, such as /dev/pts/7.
func (p *PTY) Node() string { return p.path }

// TryWrite gives bytes to the app by one system call that does not block, and returns how many
// were taken. Fewer than len(b) without an error means that the app's input queue (about 20
// KiB) is full. Errors: ErrNotOpen, ErrClosed.
func (p *PTY) TryWrite(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.opened.Load() {
		return 0, p.notOpen()
	}
	p.tryBytes = b
	p.tryN = 0
	p.tryErr = nil
	err := p.master.Control(p.tryOnce)
	p.tryBytes = nil
	switch {
	case err != nil:
		return 0, ErrClosed
	case p.tryErr == unix.EAGAIN:
		return 0, nil
	case p.tryErr != nil:
		return p.tryN, fmt.Errorf("write pseudoterminal: %w", p.tryErr)
	}
	return p.tryN, nil
}

// A Write looks every flushPoll whether the caller of Read has dealt with a flush. It gives up after maxFlushPolls,
// since that caller may be waiting for a device.
const (
	flushPoll     = time.Millisecond
	maxFlushPolls = 500
)

var errFlushed = errors.New("the app may have flushed its input")

// Write gives all bytes to the app, and blocks while the app's input queue is full. It fails
// with ErrClosed after Close, with os.ErrDeadlineExceeded at the write deadline, and with
// ErrNotOpen when the last app has closed. It notices the latter only while Read runs.
//
// After the app has flushed its input, Write waits for the next call of Read. So the caller of Read can end it
// by a deadline before older bytes fill the emptied queue.
func (p *PTY) Write(b []byte) (int, error) {
	p.writeMu.Lock()
	defer p.writeMu.Unlock()
	defer func() { p.writeRest = nil }()
	p.flushPolls = 0
	total := 0
	for total < len(b) {
		p.writeRest = b[total:]
		p.writeN = 0
		p.writeErr = nil
		err := p.master.Write(p.writePark)
		total += p.writeN
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return total, err
		case err != nil:
			return total, ErrClosed
		case errors.Is(p.writeErr, ErrNotOpen):
			return total, p.notOpen()
		case errors.Is(p.writeErr, errFlushed):
			if p.isOverdue.Load() {
				return total, os.ErrDeadlineExceeded // the master looks at its deadline only while the queue is full
			}
			p.flushPolls++
			time.Sleep(flushPoll)
		case p.writeErr != nil:
			return total, fmt.Errorf("write pseudoterminal: %w", p.writeErr)
		}
	}
	return total, nil
}

// writeAttempt tries one write. It returns false if the queue is full; then Write waits and
// tries again.
func (p *PTY) writeAttempt(fd uintptr) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.opened.Load() {
		p.writeErr = ErrNotOpen
		return true
	}
	// POLLPRI: the kernel has a report. It makes that before it wakes a writer.
	if p.flushPolls < maxFlushPolls && (pollNow(int(fd))&unix.POLLPRI != 0 || p.isFlushed.Load()) {
		p.writeN, p.writeErr = 0, errFlushed
		return true
	}
	p.writeN, p.writeErr = p.writeMaster(fd, p.writeRest)
	return p.writeErr != unix.EAGAIN
}

// writeMaster is one write that does not block. If a repair makes a difference for the
// bytes, writeMaster first repairs the modes, without repairDelay.
func (p *PTY) writeMaster(fd uintptr, b []byte) (int, error) {
	if p.pollsModes.Load() {
		if err := p.repairIf(int(fd), repairChangesInput); err != nil {
			return 0, err
		}
	}
	return rawio.Write(fd, b)
}

// notOpen returns ErrClosed after Close, otherwise ErrNotOpen.
func (p *PTY) notOpen() error {
	if p.master.Control(func(uintptr) {}) != nil {
		return ErrClosed
	}
	return ErrNotOpen
}

// SetWriteDeadline sets when a blocked Write gives up. The zero time means never.
func (p *PTY) SetWriteDeadline(t time.Time) error {
	p.isOverdue.Store(!t.IsZero() && time.Until(t) <= 0)
	if err := p.master.SetWriteDeadline(t); err != nil {
		return ErrClosed
	}
	return nil
}

// Close removes the link if it still leads here, and hangs the terminal up: apps that have it
// open read end of file. Later calls do nothing.
func (p *PTY) Close() error {
	p.closeOnce.Do(func() {
		p.closeErr = p.link.remove(p.path)
		if p.watch != nil {
			p.closeErr = errors.Join(p.closeErr, p.closeWatch())
		}
		_ = p.control(func(fd int) error {
			modes, err := unix.IoctlGetTermios(fd, unix.TCGETS2)
			if err == nil {
				p.closedModes = modes
			}
			return err
		})
		p.closeErr = errors.Join(p.closeErr, p.closeMaster())
		p.mu.Lock()
		p.opened.Store(false)
		p.mu.Unlock()
	})
	return p.closeErr
}

// control runs f with the master's descriptor. The descriptor can't be closed or reused
// meanwhile.
func (p *PTY) control(f func(fd int) error) error {
	var err error
	if p.master.Control(func(fd uintptr) { err = f(int(fd)) }) != nil {
		return ErrClosed
	}
	return err
}
