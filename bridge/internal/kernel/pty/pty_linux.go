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

	"github.com/serialspan/serialspan/bridge/internal/kernel/kernellimit"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// ErrClosed is returned by the methods of a PTY after Close. It unwraps to net.ErrClosed.
var ErrClosed = fmt.Errorf("pseudoterminal closed: %w", net.ErrClosed)

// ErrNotOpen is returned by Write and TryWrite while no program has the pseudoterminal open. They must
// not write then, because the kernel would keep the bytes for the next program.
var ErrNotOpen = errors.New("no app has the pseudoterminal open")

// Config describes a pseudoterminal. With the zero value, the terminal belongs to this process's user
// and has no link.
type Config struct {
	Link Link        // the symbolic link to create; zero means no link
	Mode fs.FileMode // permission bits of the node; 0 means 0600, or 0660 if GID is set
	UID  int         // owner of the node; 0 means the user of this process
	GID  int         // group of the node; if 0, the mount options of devpts determine it
	// Line holds the initial settings; zero means line.Default. Programs cannot change the data bits and
	// parity.
	Line line.Settings
}

// PTY is a pseudoterminal. Only one goroutine may Read; the other methods are safe for
// concurrent use. The caller of Open must Close it.
type PTY struct {
	path         string
	link         Link
	opensByPath  bool   // the slave is opened by its path, not with TIOCGPTPEER; see usePath
	devpts       uint64 // the device number of the slave's devpts, if opensByPath is set
	master       *rawio.File
	watch        *watch
	prepareTimer *time.Timer // runs prepareOpen; created and stopped together with watch
	order        order
	closeOnce    sync.Once
	closeErr     error
	closedModes  *unix.Termios // the modes at the time of Close; nil if unknown

	// opened is true while a program has the terminal open. It is changed only with mu held.
	opened atomic.Bool
	// pollsModes is true while Read must poll the modes, because the kernel may not report changes. That
	// is the case if the modes last needed a repair, or were in line mode.
	pollsModes atomic.Bool
	// isCustomFrame is the result of hasCustomFrame for Config.Line, or for the settings last passed to Show.
	isCustomFrame atomic.Bool
	// skipNextReport is true if the kernel's next report of settings needs no event of its own. That
	// report is caused by a repair, or by a change that Read has already returned.
	skipNextReport atomic.Bool
	// toShow holds the settings last passed to Show, or nil if Show has not been called.
	toShow atomic.Pointer[line.Settings]
	// isReading is true while Read may have consumed something from the master that its caller has not
	// handled yet.
	isReading atomic.Bool
	// isFlushed is like isReading, but only for the report of an input flush.
	isFlushed atomic.Bool
	// unconfirmed is the number of bytes that were read from the master and not passed to Confirm. It is one higher
	// during a read.
	unconfirmed atomic.Int64
	opens       openCount
	holders     holders
	// closedByProgram is true if a program has closed the terminal since checkExclusive last ran.
	closedByProgram atomic.Bool

	// mu is held during each write system call, so that no write begins after opened has become false.
	// It is also held while the modes of a closed terminal are changed or examined.
	//
	// The fields below are the argument and results of tryOnce. The closures in this struct are created
	// only once, so that writes do not allocate.
	mu       sync.Mutex
	tryBytes []byte
	tryN     int
	tryErr   error
	tryOnce  func(fd uintptr)

	// The fields below are the argument and results of writePark, for Write. writeMu allows only one
	// Write at a time.
	writeMu   sync.Mutex
	writeRest []byte
	writeN    int
	writeErr  error
	writePark func(fd uintptr) bool
	// flushPolls counts how often the current Write has waited for the caller of Read to handle a flush.
	flushPolls int
	isOverdue  atomic.Bool // the write deadline was already in the past when it was set

	reader reader
}

// Open creates a pseudoterminal in raw mode without echo, with packet mode and EXTPROC on. It creates
// the link last, when everything else is ready. Errors may wrap ErrLinkTaken.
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
	ptmx := p.link.ptmx()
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
		// A master reports POLLHUP while its slave is not open, but only after the slave has been opened
		// once. So open and close the slave here. From then on, POLLHUP means that no program has the
		// terminal open.
		peer, err := p.openNewPeer(fd)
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
	p.opens.forgetOwn()
	if p.watch, err = openWatch(p.path, p); err == nil {
		p.order.watch = p.watch
		p.prepareSoon()
	}
	return err
}

// handleWatchEvent handles an open or a close of the slave that inotify has reported.
func (p *PTY) handleWatchEvent(mask uint32) {
	p.holders.invalidate()
	if change := p.opens.note(mask); change != changeOwn {
		p.order.slave.note(change)
		if change != changeOpen {
			p.closedByProgram.Store(true)
		}
	}
	p.prepareSoon()
}

func (p *PTY) settle() bool { return p.order.slave.settle() }

// closeMaster closes the master, and releases the resources used for recording the order of calls.
func (p *PTY) closeMaster() error {
	err := p.master.Close() // waits for running calls of control
	p.order.end()
	instances.closeUnused()
	return err
}

func (p *PTY) closeWatch() error {
	defer p.prepareTimer.Stop()
	return p.watch.Close()
}

// checkNode checks that path refers to the same terminal as peer. In some containers, path is a
// different terminal with the same number in another devpts.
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

// Path returns the path at which programs open the pseudoterminal: the link if there is one, otherwise
// the node. It stays the same until Close.
func (p *PTY) Path() string {
	return cmp.Or(p.link.Path, p.path)
}

// Node returns the path of the terminal itself, such as /dev/pts/7.
func (p *PTY) Node() string { return p.path }

// TryWrite passes bytes to the program with one non-blocking system call, and returns how many were
// written. A short count without an error means that the program's input queue (about 20 KiB) is full.
// It may fail with ErrNotOpen or ErrClosed.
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

// After an input flush, Write checks every flushPoll whether the caller of Read has handled the flush.
// It stops waiting after maxFlushPolls checks, because that caller may be blocked on the device.
const (
	flushPoll     = time.Millisecond
	maxFlushPolls = 500
)

var errFlushed = errors.New("the app may have flushed its input")

// Write passes all bytes to the program, and blocks while the program's input queue is full. It fails
// with ErrClosed after Close, with os.ErrDeadlineExceeded at the write deadline, and with ErrNotOpen
// when the last program has closed the terminal. It notices that close only while Read is running.
//
// After the program has flushed its input, Write waits for the next call of Read. This lets the caller
// of Read abort the Write with a deadline, before old bytes fill the emptied queue.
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
				// The master checks its deadline only while the queue is full, so check it here.
				return total, os.ErrDeadlineExceeded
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
	// POLLPRI means that a status report is pending. The kernel queues the report of a flush before it
	// wakes a blocked writer.
	if p.flushPolls < maxFlushPolls && (pollNow(int(fd))&unix.POLLPRI != 0 || p.isFlushed.Load()) {
		p.writeN, p.writeErr = 0, errFlushed
		return true
	}
	p.writeN, p.writeErr = p.writeMaster(fd, p.writeRest)
	return p.writeErr != unix.EAGAIN
}

// writeMaster performs one non-blocking write. If unrepaired modes would change how the program receives
// the bytes, it first repairs them, without waiting for repairDelay.
func (p *PTY) writeMaster(fd uintptr, b []byte) (int, error) {
	if p.pollsModes.Load() {
		if err := p.repairIf(int(fd), repairChangesInput); err != nil {
			return 0, err
		}
	}

	p.watch.catchUp() // if an earlier close were handled later, it would discard these bytes too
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

// Close removes the link if it still points to this terminal, and hangs the terminal up. Programs that
// have it open then read end of file. Later calls of Close do nothing.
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

// control runs f with the master's descriptor. The descriptor cannot be closed or reused meanwhile.
func (p *PTY) control(f func(fd int) error) error {
	var err error
	if p.master.Control(func(fd uintptr) { err = f(int(fd)) }) != nil {
		return ErrClosed
	}
	return err
}
