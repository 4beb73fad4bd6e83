package pty

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
)

// speeds maps baud rates to their constants in asm-generic/termbits.h. All other rates need BOTHER, and
// programs that use plain termios then display a wrong rate.
var speeds = map[uint32]uint32{
	50: unix.B50, 75: unix.B75, 110: unix.B110, 134: unix.B134, 150: unix.B150, 200: unix.B200, 300: unix.B300,
	600: unix.B600, 1200: unix.B1200, 1800: unix.B1800, 2400: unix.B2400, 4800: unix.B4800, 9600: unix.B9600,
	19200: unix.B19200, 38400: unix.B38400, 57600: unix.B57600, 115200: unix.B115200, 230400: unix.B230400,
	460800: unix.B460800, 500000: unix.B500000, 576000: unix.B576000, 921600: unix.B921600, 1000000: unix.B1000000,
	1152000: unix.B1152000, 1500000: unix.B1500000, 2000000: unix.B2000000, 2500000: unix.B2500000,
	3000000: unix.B3000000, 3500000: unix.B3500000, 4000000: unix.B4000000,
}

// setInitial puts the slave into raw mode with EXTPROC; fd is the master. It clears HUPCL, because a
// change of DTR resets many sticks, and a program that only inspects the terminal must not cause that. A
// program that wants DTR switched off at its close can set HUPCL itself.
func setInitial(fd int, s line.Settings) error {
	t, err := unix.IoctlGetTermios(fd, unix.TCGETS2)
	if err != nil {
		return err
	}
	makeInitial(t, s)
	return unix.IoctlSetTermios(fd, unix.TCSETS2, t)
}

// makeInitial changes t to the modes that setInitial applies.
func makeInitial(t *unix.Termios, s line.Settings) {
	t.Iflag = 0
	t.Oflag = 0
	t.Lflag = unix.EXTPROC
	t.Cflag &^= unix.CBAUD | unix.CSTOPB | unix.CRTSCTS | unix.PARODD | unix.CMSPAR | unix.HUPCL
	t.Cflag |= unix.CREAD | unix.CLOCAL
	if hasCustomFrame(s) {
		t.Cflag &^= unix.CLOCAL // see prepareOpen
	}

	if constant, ok := speeds[s.Baud]; ok {
		t.Cflag |= constant
	} else {
		t.Cflag |= unix.BOTHER
	}
	t.Ispeed, t.Ospeed = s.Baud, s.Baud

	if s.StopBits != line.StopOne {
		t.Cflag |= unix.CSTOPB
	}
	switch s.Flow {
	case line.FlowRTSCTS:
		t.Cflag |= unix.CRTSCTS
	case line.FlowXONXOFF:
		t.Iflag |= unix.IXON | unix.IXOFF
	case line.FlowNone:
	}

	t.Cc[unix.VMIN] = 1
	t.Cc[unix.VTIME] = 0
	t.Cc[unix.VSTART], t.Cc[unix.VSTOP] = 0, 0 // these must be equal; see repaired
}

// wantedParity infers from the modes which parity the program asked for. The kernel clears PARENB on a
// pseudoterminal, but keeps the other bits that are meaningful only with parity.
func wantedParity(t *unix.Termios) line.Parity {
	switch bits := t.Cflag & (unix.PARODD | unix.CMSPAR); {
	case bits == unix.PARODD|unix.CMSPAR:
		return line.ParityMark
	case bits == unix.CMSPAR:
		return line.ParitySpace
	case bits == unix.PARODD:
		return line.ParityOdd
	case t.Iflag&unix.INPCK != 0:
		return line.ParityEven
	}
	return line.ParityNone
}

// poll returns the state of the master without waiting.
func poll(fd int) (int16, error) {
	fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN | unix.POLLPRI}}
	for {
		_, err := unix.Poll(fds, 0)
		if err == unix.EINTR {
			continue
		}
		return fds[0].Revents, err
	}
}

// isIdle reports whether the poll events show that no program has the terminal open, and that no bytes
// or status report are left to read.
func isIdle(events int16) bool {
	return events&unix.POLLHUP != 0 && events&(unix.POLLIN|unix.POLLPRI) == 0
}

// openPeer opens the slave of a master for reading and writing. It avoids using the slave's path where
// possible; see findNode and openNewPeer.
func (p *PTY) openPeer(master int) (int, error) { return p.openSlave(master, unix.O_RDWR) }

// openSlave is like openPeer, but opens the slave with the given access mode: O_RDWR or O_RDONLY.
func (p *PTY) openSlave(master, access int) (int, error) {
	flags := access | unix.O_NOCTTY | unix.O_NONBLOCK | unix.O_CLOEXEC
	if p.opensByPath {
		peer, err := openInDevpts(p.devpts, p.path, flags)
		if err != nil {
			return -1, fmt.Errorf("open slave %q: %w", p.path, err)
		}
		return peer, nil
	}
	peer, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(master), unix.TIOCGPTPEER, uintptr(flags))
	if errno != 0 {
		return -1, fmt.Errorf("open slave: %w", errno)
	}
	return int(peer), nil
}

// discardInput drops bytes that were written to the master and that no program has read. It first restores the ordinary
// line discipline.
func (p *PTY) discardInput(master int) error {
	events, err := poll(master)
	if err != nil {
		return err
	}
	isReopened := events&unix.POLLHUP == 0 // the discipline may then be that of the next program

	return p.withSlave(master, func(slave int) error {
		if !isReopened {
			_ = restoreDiscipline(slave) // if this fails, the next program's close tries again
		}
		if discardUnread(slave, true) {
			discardReport(master)
		}
		return nil
	})
}
