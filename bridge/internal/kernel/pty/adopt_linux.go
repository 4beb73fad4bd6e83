package pty

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// A terminal outlives the process that created it, as long as another process keeps its master open.
// Meanwhile the kernel keeps the queued bytes, the settings and unread status reports. It also knows
// whether a program has the terminal open. State holds the remaining information.

// State describes what Read has returned so far. Suspend returns it, and the next process passes it to Adopt.
type State struct {
	Opened bool // Read has returned Opened, and not Closed since
	Fresh  bool // Read has returned no bytes since Opened
	Last   Event
}

// Last returns the settings of the last event from Read, or the initial settings before the
// first one. It must not be called at the same time as Read.
func (p *PTY) Last() Event { return p.reader.last }

// LastAtClose is like Last, but for use after Close. It includes settings that a program changed too
// late for Read to return them.
func (p *PTY) LastAtClose() Event {
	event := p.reader.last
	if p.closedModes != nil {
		p.reader.describe(p.closedModes, &event)
	}
	return event
}

// SyscallConn gives access to the master's descriptor, so that it can be passed to another
// process. The caller must not read or write it.
func (p *PTY) SyscallConn() (syscall.RawConn, error) { return p.master, nil }

// Interrupt makes Read fail with os.ErrDeadlineExceeded. Read first returns all the bytes and events
// that it has already read from the kernel.
func (p *PTY) Interrupt() {
	// End the watch first. Otherwise setReadDeadline could undo the deadline that is set below.
	p.watch.end(os.ErrDeadlineExceeded)
	// The deadline is in the past. The call fails only if the master is closed, which also ends Read.
	_ = p.master.SetReadDeadline(time.Unix(1, 0))
}

// Suspend closes this process's descriptors, but leaves the terminal and its link in place for Adopt.
// Call it after Interrupt has made Read fail, and after all writes have ended. It returns ErrClosed if
// the terminal was already closed; its programs have then been hung up.
func (p *PTY) Suspend() (State, error) {
	err := ErrClosed
	p.closeOnce.Do(func() {
		err = errors.Join(p.closeWatch(), p.closeMaster())
	})
	if err != nil {
		return State{}, err
	}
	return State{Opened: p.reader.attached, Fresh: p.reader.noBytesYet, Last: p.reader.last}, nil
}

// Adopt takes over a terminal that another process created with Open. It takes ownership of master, even
// if it fails. c has the same meaning as for Open: Adopt sets the owner, the mode and the link again.
//
// s is nil if the other process was killed. In that case, bytes that the killed process had read are
// lost, and the first event is Opened if a program has the terminal open. If the program has closed the
// terminal in the meantime, Adopt drops the bytes that it left unread.
func Adopt(c Config, master *os.File, s *State) (*PTY, error) {
	p, err := newPTY(&c)
	if err == nil {
		p.master, err = duplicateMaster(master)
	}
	_ = master.Close()
	if err == nil {
		if err = p.adopt(c, s); err != nil {
			_ = p.master.Close()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("adopt pseudoterminal: %w", err)
	}
	return p, nil
}

// duplicateMaster returns a duplicate of the master's descriptor. The original cannot be used, because
// it is already registered with the Go runtime's poller.
func duplicateMaster(master *os.File) (*rawio.File, error) {
	fd, err := rawio.Duplicate(master)
	if err != nil {
		return nil, err
	}
	return rawio.NewFile(fd, "/dev/ptmx")
}

func (p *PTY) adopt(c Config, s *State) error {
	err := p.control(func(fd int) error {
		var err error
		if p.path, err = c.Link.nodeOf(fd); err != nil {
			return err
		}
		return p.adoptState(fd, s)
	})
	if err != nil {
		return err
	}

	if err := setNode(p.path, c); err != nil {
		return err
	}
	p.opens.distrust()
	if err := p.openWatch(); err != nil {
		return err
	}
	if err := c.Link.make(p.path); err != nil {
		_ = p.closeWatch()
		return err
	}

	if !p.reader.attached {
		return nil
	}
	return p.control(func(fd int) error {
		p.order.begin(fd, p.path, p.reader.guessFirst())
		p.order.forgetHandled(fd, new(unix.Termios)) // empty modes, because Read has not read any yet
		return nil
	})
}

func (p *PTY) adoptState(fd int, s *State) error {
	if err := p.findNode(fd); err != nil {
		return err
	}
	// Packet mode is already on, so this call keeps pending status reports.
	if err := unix.IoctlSetPointerInt(fd, unix.TIOCPKT, 1); err != nil {
		return err
	}

	now := Event{Line: p.reader.framing} // supplies the baud rate if a program has set B0
	if err := p.reader.snapshot(fd, &now); err != nil {
		return fmt.Errorf("read terminal: %w", err)
	}
	p.reader.last = now
	if s != nil {
		p.reader.last = s.Last
		p.reader.last.Line = s.Last.Line.WithFrameOf(p.reader.framing)
		p.reader.last.WantedParity = now.WantedParity
	}

	if s != nil && s.Opened {
		p.reader.attached = true
		p.reader.noBytesYet = s.Fresh
		p.opened.Store(true)
		return nil
	}

	events, err := poll(fd)
	if err == nil && events&unix.POLLHUP != 0 {
		err = p.resetAfterClose(fd)
	}
	return err
}

// findNode checks that p.path is the slave of the master, and makes openPeer use that path from now on.
//
// openPeer cannot use TIOCGPTPEER for an adopted terminal, because that ioctl opens the slave through
// the mounts of the process that opened the master. That process may have had its own mount namespace,
// as systemd services with ProtectSystem do. Such mounts vanish some time after the process exits.
func (p *PTY) findNode(fd int) error {
	if _, err := p.usePath(fd); err != nil {
		return err
	}

	peer, err := p.openPeer(fd)
	if errors.Is(err, unix.EBUSY) {
		return checkExclusiveNode(fd, p.path)
	}
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(peer) }()
	resumeOutput(peer) // the other process may have been killed during PauseOutput
	return checkPair(fd, peer, p.path)
}

// checkPair checks that peer is the slave of master, and not a terminal with the same number in another
// devpts. A master and its slave share the window size, so checkPair changes the size on the master and
// reads it back on the slave. It changes only the size in pixels, which has no meaning for a serial
// port. The kernel signals the change only to programs for which this is the controlling terminal.
func checkPair(master, peer int, path string) error {
	size, err := unix.IoctlGetWinsize(master, unix.TIOCGWINSZ)
	if err != nil {
		return fmt.Errorf("compare %q: %w", path, err)
	}

	marked := *size
	for try := range uint16(2) { // twice, because two terminals may have the same size by chance
		marked.Xpixel, marked.Ypixel = ^size.Xpixel, ^size.Ypixel+try
		if err := unix.IoctlSetWinsize(master, unix.TIOCSWINSZ, &marked); err != nil {
			return fmt.Errorf("compare %q: %w", path, err)
		}
		seen, err := unix.IoctlGetWinsize(peer, unix.TIOCGWINSZ)
		if err == nil && *seen != marked {
			err = ErrOtherDevpts
		}
		if err != nil {
			return errors.Join(fmt.Errorf("compare %q: %w", path, err), unix.IoctlSetWinsize(master, unix.TIOCSWINSZ, size))
		}
	}
	return unix.IoctlSetWinsize(master, unix.TIOCSWINSZ, size)
}

// Release disposes of a terminal that is no longer needed. It removes the link if the link points to
// this terminal, and closes the master. Programs are hung up as soon as no other process has the master
// open.
func Release(master *os.File, link Link) error {
	return errors.Join(link.RemoveFor(master), master.Close())
}

// RemoveFor removes the link if it points to the terminal of master.
func (l Link) RemoveFor(master *os.File) error {
	return controlFile(master, func(fd int) error {
		node, err := l.nodeOf(fd)
		if err != nil {
			return err
		}
		return l.remove(node)
	})
}

// IsUnused reports whether no program has the terminal of master open, or has left bytes in it.
func IsUnused(master syscall.Conn) (is bool) {
	raw, err := master.SyscallConn()
	if err != nil {
		return false
	}

	_ = raw.Control(func(fd uintptr) { // fails only if master is closed
		// The poll waits for bytes that are on their way to the read buffer. POLLIN may only mean a report.
		events, pollErr := poll(int(fd))
		queued, err := unix.IoctlGetInt(int(fd), unix.TIOCINQ)
		is = pollErr == nil && err == nil && events&unix.POLLHUP != 0 && queued == 0
	})
	return is
}

// nodeOf returns the path of the slave that belongs to the master fd.
func (l Link) nodeOf(fd int) (string, error) {
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err != nil {
		return "", fmt.Errorf("not the master of a pseudoterminal: %w", err)
	}
	return l.node(number), nil
}

// IsMaster reports whether f is the master of a pseudoterminal.
func IsMaster(f *os.File) bool {
	err := controlFile(f, func(fd int) error {
		_, err := Link{}.nodeOf(fd)
		return err
	})
	return err == nil
}

// newPTY fills in the defaults of c and validates its line settings. It returns a PTY whose master is
// not open yet.
func newPTY(c *Config) (*PTY, error) {
	c.Line = cmp.Or(c.Line, line.Default())
	if err := c.Line.Check(); err != nil {
		return nil, err
	}
	p := &PTY{link: c.Link}
	p.reader = reader{pty: p, framing: c.Line}
	p.tryOnce = func(fd uintptr) { p.tryN, p.tryErr = p.writeMaster(fd, p.tryBytes) }
	p.writePark = p.writeAttempt
	p.reader.readPark = p.reader.readAttempt
	p.order.slave.opens = &p.opens
	p.order.slave.open = func(master int) (int, error) { return p.openSlave(master, unix.O_RDONLY) }
	p.isCustomFrame.Store(hasCustomFrame(c.Line))
	return p, nil
}
