package pty

import (
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// Bare is a pseudoterminal without packet mode and EXTPROC. It is for a caller that intercepts the
// ioctls of programs itself. Bare keeps the slave open, so the master never reports a hang-up.
type Bare struct {
	Master *rawio.File
	Slave  *rawio.File
	Node   string // the path of the slave, such as /dev/pts/7
	link   Link
}

// CheckLink returns an error if MakeLink could not create the link. An existing link whose terminal
// still exists counts as in use, and is not replaced. Errors may wrap ErrLinkTaken.
func CheckLink(l Link) error {
	if err := l.check(); err != nil {
		return err
	}
	if l.Path != "" && unix.Access(l.Path, unix.F_OK) == nil {
		return l.wrap("create", problem.Advise(fmt.Errorf("%w by a link to a terminal that is in use", ErrLinkTaken), "choose a different path"))
	}
	return nil
}

// BareConfig describes a Bare.
type BareConfig struct {
	Link Link          // the link that MakeLink creates; zero means no link
	Line line.Settings // initial settings; required
	Mode fs.FileMode   // permission bits of the node; 0 means 0600
	// GID is the group of the node if HasGID is set. Otherwise the mount options of devpts determine the
	// group.
	GID    int
	HasGID bool // whether to apply GID; default: false
	// IsLocked makes each open of the terminal fail with EIO.
	IsLocked bool
}

// OpenBare creates a pseudoterminal that belongs to this process's user. The terminal is in raw mode,
// with HUPCL and CLOCAL set. OpenBare does not create the link.
func OpenBare(c BareConfig) (*Bare, error) {
	p := &PTY{link: c.Link}
	if err := p.openMaster(); err != nil {
		return nil, fmt.Errorf("open pseudoterminal: %w", err)
	}

	b := &Bare{Master: p.master, Node: p.path, link: c.Link}
	err := p.control(func(fd int) error {
		peer, err := p.openNewPeer(fd)
		if err != nil {
			return err
		}
		if b.Slave, err = rawio.NewFile(peer, p.path); err != nil {
			return err
		}
		if err := checkNode(peer, p.path); err != nil {
			return err
		}

		if c.IsLocked {
			err = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 1)
		}
		if err == nil && c.HasGID {
			if err = unix.Fchown(peer, -1, c.GID); err != nil {
				return fmt.Errorf("change its group to %d: %w", c.GID, err)
			}
		}
		return errors.Join(err, setNode(p.path, Config{Mode: c.Mode}), setBare(fd, c.Line))
	})
	if err != nil {
		_ = b.Close()
		return nil, fmt.Errorf("open pseudoterminal: %w", err)
	}
	return b, nil
}

// MakeLink points the link to the terminal. It replaces a link to an earlier terminal.
func (b *Bare) MakeLink() error { return b.link.make(b.Node) }

func setBare(fd int, s line.Settings) error {
	t, err := unix.IoctlGetTermios(fd, unix.TCGETS2)
	if err != nil {
		return err
	}

	start, stop := t.Cc[unix.VSTART], t.Cc[unix.VSTOP]
	makeInitial(t, s)
	t.Cc[unix.VSTART], t.Cc[unix.VSTOP] = start, stop
	t.Lflag &^= unix.EXTPROC
	t.Cflag |= unix.HUPCL | unix.CLOCAL

	switch s.Parity {
	case line.ParityOdd:
		t.Cflag |= unix.PARODD
	case line.ParityMark:
		t.Cflag |= unix.PARODD | unix.CMSPAR
	case line.ParitySpace:
		t.Cflag |= unix.CMSPAR
	case line.ParityNone, line.ParityEven:
	}
	return unix.IoctlSetTermios(fd, unix.TCSETS2, t)
}

// Close removes the link if it still points to this terminal, and hangs the terminal up. It is safe to
// call Close twice.
func (b *Bare) Close() error {
	err := errors.Join(b.link.remove(b.Node), b.Master.Close())
	if b.Slave != nil {
		err = errors.Join(err, b.Slave.Close())
	}
	return err
}
