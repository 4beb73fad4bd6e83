//go:build unix

package port

import (
	"errors"
	"fmt"

	"go.bug.st/serial"
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
)

// SetLine changes the line settings immediately. Queued bytes are not lost, but may be sent with the new
// settings. Call Drain first to prevent that. The driver may not support all settings, so use Line to
// get those in force.
func (p *Port) SetLine(s line.Settings) error {
	if err := s.Check(); err != nil {
		return fmt.Errorf("configure port %q: %w", p.path, err)
	}
	p.setMu.Lock()
	defer p.setMu.Unlock()
	if p.library == nil {
		return ErrClosed
	}
	_ = p.control(leaveUnusualSpeed) // if this fails, the library's next call reports the error
	if err := p.library.SetMode(libraryMode(s)); err != nil {
		return p.failed("set", libraryError(err))
	}
	return p.setRest(s)
}

// Line returns the settings in force, as the driver reported them after the last change.
func (p *Port) Line() line.Settings {
	p.setMu.Lock()
	defer p.setMu.Unlock()
	return p.line
}

// libraryMode returns the part of the settings that the library can set.
func libraryMode(s line.Settings) *serial.Mode {
	mode := &serial.Mode{BaudRate: int(s.Baud), DataBits: int(s.DataBits)}
	switch s.Parity {
	case line.ParityNone:
		mode.Parity = serial.NoParity
	case line.ParityOdd:
		mode.Parity = serial.OddParity
	case line.ParityEven:
		mode.Parity = serial.EvenParity
	case line.ParityMark:
		mode.Parity = serial.MarkParity
	case line.ParitySpace:
		mode.Parity = serial.SpaceParity
	}
	if s.StopBits != line.StopOne {
		mode.StopBits = serial.TwoStopBits // with 5 data bits this means 1.5
	}
	return mode
}

// libraryError turns errors of the library into those of this package and of the system.
func libraryError(err error) error {
	var portErr *serial.PortError
	if !errors.As(err, &portErr) {
		if isGone(err) {
			return fmt.Errorf("%w (%w)", ErrGone, err)
		}
		return err
	}
	switch portErr.Code() {
	case serial.PortBusy:
		return ErrBusy
	case serial.PermissionDenied:
		return unix.EACCES
	}
	return err
}

// setRest sets what the library can't set, and reads the settings in force.
func (p *Port) setRest(s line.Settings) error {
	err := p.control(func(fd int) error {
		t, err := getModes(fd)
		if err != nil {
			return err
		}

		wanted := *t
		setRaw(&wanted, s.Flow)
		if wanted != *t {
			if err := setModes(fd, &wanted); err != nil {
				return err
			}
			if t, err = getModes(fd); err != nil {
				return err
			}
		}

		p.line = SettingsOf(t)
		if p.pty {
			p.ptyQueue.setOn(p.line.Flow == line.FlowXONXOFF)
		}
		return nil
	})
	if err != nil {
		return p.failed("set", err)
	}
	return nil
}

// setRaw changes t to raw mode with the wanted flow control. A read returns as soon as there is
// one byte. DTR stays on at close. INPCK is off, since it would replace bytes with a parity
// error by 0.
func setRaw(t *unix.Termios, flow line.Flow) {
	t.Iflag = 0
	t.Oflag = 0
	t.Lflag = 0
	t.Cflag &^= unix.HUPCL | unix.CRTSCTS
	t.Cflag |= unix.CLOCAL | unix.CREAD
	switch flow {
	case line.FlowRTSCTS:
		t.Cflag |= unix.CRTSCTS
	case line.FlowXONXOFF:
		t.Iflag |= unix.IXON | unix.IXOFF
		t.Cc[unix.VSTART] = 0x11
		t.Cc[unix.VSTOP] = 0x13
	case line.FlowNone:
	}
	t.Cc[unix.VMIN] = 1
	t.Cc[unix.VTIME] = 0
}

// SettingsOf returns the line settings that a tty has with these modes.
func SettingsOf(t *unix.Termios) line.Settings {
	s := line.Settings{Baud: uint32(t.Ospeed), DataBits: 5}
	switch t.Cflag & unix.CSIZE {
	case unix.CS6:
		s.DataBits = 6
	case unix.CS7:
		s.DataBits = 7
	case unix.CS8:
		s.DataBits = 8
	}

	switch isOdd, isFixed := t.Cflag&unix.PARODD != 0, t.Cflag&fixedParity != 0; {
	case t.Cflag&unix.PARENB == 0:
	case isFixed && isOdd:
		s.Parity = line.ParityMark
	case isFixed:
		s.Parity = line.ParitySpace
	case isOdd:
		s.Parity = line.ParityOdd
	default:
		s.Parity = line.ParityEven
	}

	if t.Cflag&unix.CSTOPB != 0 {
		s.StopBits = line.StopTwo
		if s.DataBits == 5 {
			s.StopBits = line.StopOneAndHalf
		}
	}

	switch {
	case t.Cflag&unix.CRTSCTS != 0:
		s.Flow = line.FlowRTSCTS
	case t.Iflag&unix.IXON != 0:
		s.Flow = line.FlowXONXOFF
	}
	return s
}

// repairRead is called after a read of no bytes. Either the device is gone, or another program
// has set VMIN to 0 ("stty min 0"). In the second case repairRead sets VMIN to 1 again and
// returns true.
func (p *Port) repairRead() bool {
	repaired := false
	_ = p.control(func(fd int) error {
		t, err := getModes(fd)
		if err != nil || t.Cc[unix.VMIN] == 1 {
			return err
		}
		t.Cc[unix.VMIN] = 1
		t.Cc[unix.VTIME] = 0
		err = setModes(fd, t)
		repaired = err == nil
		return err
	})
	return repaired
}

// SetBreak begins (on) or ends (off) a break. On a PTY it has no effect.
// Errors: ErrGone, ErrClosed.
func (p *Port) SetBreak(to line.Drive) error {
	var request uint
	switch to {
	case line.DriveOn:
		request = unix.TIOCSBRK
	case line.DriveOff:
		request = unix.TIOCCBRK
	default:
		return nil
	}
	if err := p.control(func(fd int) error { return unix.IoctlSetInt(fd, request, 0) }); err != nil {
		return p.failed("break", err)
	}
	return nil
}

// PurgeInput drops the bytes that were received but not read yet.
func (p *Port) PurgeInput() error { return p.purge(unix.TCIFLUSH) }

// PurgeOutput drops the bytes that were written but not sent yet.
func (p *Port) PurgeOutput() error {
	p.ptyQueue.discard()
	return p.purge(unix.TCOFLUSH)
}

func (p *Port) purge(queue int) error {
	if err := p.control(func(fd int) error { return flush(fd, queue) }); err != nil {
		return p.failed("purge", err)
	}
	return nil
}
