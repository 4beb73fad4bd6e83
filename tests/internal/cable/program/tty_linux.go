package main

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/cable"
)

// tty is a local port, a PTY, or the port of serialspan run.
type tty int

// speedCodes maps baud rates to their termios constants. Other rates are set with BOTHER.
var speedCodes = map[uint32]uint32{
	0: unix.B0, 110: unix.B110, 300: unix.B300, 1200: unix.B1200, 9600: unix.B9600, 19200: unix.B19200, 57600: unix.B57600,
	115200: unix.B115200, 921600: unix.B921600, 3000000: unix.B3000000, 4000000: unix.B4000000,
}

// retry repeats a system call on EINTR, and translates its error.
func retry(call func() error) error {
	for {
		switch err := call(); err {
		case unix.EINTR:
		case unix.EIO:
			return errHungUp
		case unix.EBUSY:
			return errBusy
		case unix.EINVAL:
			return errRefused
		case unix.ENOTTY:
			return errNoCall
		default:
			return err
		}
	}
}

// openTTY opens a tty, and sets raw mode on the first open. already is the number of times that the program has it
// open.
func openTTY(path string, already int) (port, error) {
	var fd int
	err := retry(func() (err error) {
		fd, err = unix.Open(path, unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
		return err
	})
	if err != nil || already > 0 {
		return tty(fd), err
	}
	return tty(fd), tty(fd).change(func(t *unix.Termios) {
		t.Iflag, t.Oflag, t.Lflag = 0, 0, 0
		t.Cflag |= unix.CLOCAL | unix.HUPCL | unix.CREAD
		t.Cc[unix.VMIN], t.Cc[unix.VTIME] = 1, 0
	})
}

func (f tty) modes() (t *unix.Termios, err error) {
	err = retry(func() (err error) {
		t, err = unix.IoctlGetTermios(int(f), unix.TCGETS2)
		return err
	})
	return t, err
}

func (f tty) change(edit func(*unix.Termios)) error {
	t, err := f.modes()
	if err != nil {
		return err
	}
	edit(t)
	return retry(func() error { return unix.IoctlSetTermios(int(f), unix.TCSETS2, t) })
}

func (f tty) ioctl(request uint, value int) error {
	return retry(func() error { return unix.IoctlSetInt(int(f), request, value) })
}

func (f tty) call(s cable.Step) error {
	switch s.Verb {
	case "write":
		return retry(func() error {
			_, err := unix.Write(int(f), []byte(s.Argument))
			return err
		})
	case "poll":
		return retry(func() error {
			_, err := unix.Poll([]unix.PollFd{{Fd: int32(f), Events: unix.POLLIN}}, -1)
			return err
		})
	case "lock":
		return f.ioctl(unix.TIOCEXCL, 0)
	case "drain":
		return f.ioctl(unix.TCSBRK, 1)
	case "flush":
		return f.ioctl(unix.TCFLSH, unix.TCIOFLUSH)
	case "break":
		return errors.Join(f.ioctl(unix.TIOCSBRK, 0), f.ioctl(unix.TIOCCBRK, 0))
	case "clocal":
		return f.change(func(t *unix.Termios) {
			t.Cflag = t.Cflag&^unix.CLOCAL | map[string]uint32{"on": unix.CLOCAL}[s.Argument]
		})
	case "dtr", "rts":
		request := map[string]uint{"on": unix.TIOCMBIS, "off": unix.TIOCMBIC}[s.Argument]
		bit := map[string]int{"dtr": unix.TIOCM_DTR, "rts": unix.TIOCM_RTS}[s.Verb]
		return retry(func() error { return unix.IoctlSetPointerInt(int(f), request, bit) })
	}
	return errNoCall
}

func (f tty) set(s line.Settings) error {
	code, isConstant := speedCodes[s.Baud]
	if !isConstant {
		code = unix.BOTHER
	}
	code |= uint32(s.DataBits-5) * unix.CS6
	code |= map[line.Parity]uint32{line.ParityEven: unix.PARENB, line.ParityOdd: unix.PARENB | unix.PARODD}[s.Parity]
	code |= map[line.StopBits]uint32{line.StopTwo: unix.CSTOPB}[s.StopBits]
	return f.change(func(t *unix.Termios) {
		t.Cflag = t.Cflag&^(unix.CBAUD|unix.CIBAUD|unix.CSIZE|unix.PARENB|unix.PARODD|unix.CSTOPB) | code
		t.Ispeed, t.Ospeed = s.Baud, s.Baud
	})
}

func (f tty) read() (byte, error) {
	var b [1]byte
	if err := f.call(cable.Step{Verb: "poll"}); err != nil {
		return 0, err
	}
	err := retry(func() error {
		n, err := unix.Read(int(f), b[:])
		if n == 0 {
			return errHungUp
		}
		return err
	})
	return b[0], err
}

func (f tty) view() (line.Settings, string, error) {
	t, err := f.modes()
	if err != nil {
		return line.Settings{}, "", err
	}
	s := line.Settings{Baud: cable.Nominal(t.Ospeed), DataBits: 5 + uint8(t.Cflag&unix.CSIZE/unix.CS6)}
	s.Parity = map[uint32]line.Parity{unix.PARENB: line.ParityEven, unix.PARENB | unix.PARODD: line.ParityOdd}[t.Cflag&(unix.PARENB|unix.PARODD)]
	if t.Cflag&unix.CSTOPB != 0 {
		s.StopBits = line.StopTwo
	}

	var bits int
	err = retry(func() (err error) {
		bits, err = unix.IoctlGetInt(int(f), unix.TIOCMGET)
		return err
	})
	if err == errNoCall {
		return s, "", nil
	}

	var on line.ModemLines
	for bit, l := range map[int]line.ModemLines{unix.TIOCM_DTR: line.DTR, unix.TIOCM_RTS: line.RTS, unix.TIOCM_CD: line.DCD} {
		if bits&bit != 0 {
			on |= l
		}
	}
	return s, on.String(), err
}

func (f tty) close() error { return unix.Close(int(f)) }
