package pty

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// Bare is a pseudoterminal without packet mode and EXTPROC, for a caller that sees the ioctls of
// apps itself. It holds the slave open, so the master never reports a hang-up.
type Bare struct {
	Master *rawio.File
	Slave  *rawio.File
	Node   string // such as /dev/pts/7
	link   Link
}

// CheckLink reports whether OpenBare can make the link. A link to a terminal that exists is in use,
// and is not replaced. Errors may wrap ErrLinkTaken.
func CheckLink(l Link) error {
	if err := l.check(); err != nil {
		return err
	}
	if l.Path != "" && unix.Access(l.Path, unix.F_OK) == nil {
		return l.wrap("make", fmt.Errorf("%w by a link to a terminal that is in use; choose another path", ErrLinkTaken))
	}
	return nil
}

// OpenBare makes a pseudoterminal for our own user: raw, with HUPCL and with these settings.
func OpenBare(link Link, s line.Settings) (*Bare, error) {
	if err := CheckLink(link); err != nil {
		return nil, err
	}
	p := &PTY{link: link}
	if err := p.openMaster(); err != nil {
		return nil, fmt.Errorf("open pseudoterminal: %w", err)
	}
	b := &Bare{Master: p.master, Node: p.path, link: link}
	err := p.control(func(fd int) error {
		peer, err := p.openPeer(fd)
		if err != nil {
			return err
		}
		if b.Slave, err = rawio.NewFile(peer, p.path); err != nil {
			return err
		}
		return errors.Join(checkNode(peer, p.path), setNode(p.path, Config{}), setBare(fd, s))
	})
	if err != nil {
		err = fmt.Errorf("open pseudoterminal: %w", err)
	} else {
		err = link.make(p.path)
	}
	if err != nil {
		_ = b.Close()
		return nil, err
	}
	return b, nil
}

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

// Close removes the link if it still leads here, and hangs the terminal up. It may be called twice.
func (b *Bare) Close() error {
	err := errors.Join(b.link.remove(b.Node), b.Master.Close())
	if b.Slave != nil {
		err = errors.Join(err, b.Slave.Close())
	}
	return err
}
