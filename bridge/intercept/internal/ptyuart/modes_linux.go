package ptyuart

import (
	"errors"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// frameBits are the bits of c_cflag that Linux overrides on a PTY. They are all in its low 16 bits.
const frameBits = unix.CSIZE | unix.PARENB

func frameOf(s line.Settings) uint32 {
	frame := [...]uint32{unix.CS5, unix.CS6, unix.CS7, unix.CS8}[s.DataBits-5]
	if s.Parity != line.ParityNone {
		frame |= unix.PARENB
	}
	return frame
}

// cflagOf returns the low half of c_cflag in a termio, termios or termios2.
func cflagOf(modes []byte) *uint16 {
	if len(modes) == termioSize {
		return (*uint16)(unsafe.Pointer(&modes[4]))
	}
	return (*uint16)(unsafe.Pointer(&modes[8]))
}

// ioctl performs an ioctl on the PTY's master, with a pointer to b as the argument.
func (t *terminal) ioctl(request uint32, b []byte) error {
	errno := unix.EIO // the result if the terminal has been hung up
	_ = t.tty.Master.Control(func(fd uintptr) {
		_, _, errno = unix.Syscall(unix.SYS_IOCTL, fd, uintptr(request), uintptr(unsafe.Pointer(&b[0])))
	})
	if errno != 0 {
		return errno
	}
	return nil
}

// readModes reads the PTY's modes into b with the given ioctl request. It then replaces the data bits
// and parity, which a PTY does not keep, with those of the emulated UART.
func (t *terminal) readModes(request uint32, b []byte) error {
	err := t.ioctl(request, b)
	*cflagOf(b) = *cflagOf(b)&^frameBits | uint16(t.frame.Load())
	return err
}

// writeModes sets the PTY's modes from b, and saves the data bits and parity for readModes.
func (t *terminal) writeModes(request uint32, b []byte) error {
	err := t.ioctl(request, b)
	if err == nil {
		t.frame.Store(uint32(*cflagOf(b) & frameBits))
	}
	return err
}

func (t *terminal) modes() (*unix.Termios, error) {
	modes := new(unix.Termios)
	return modes, t.readModes(unix.TCGETS2, bytesOf(modes))
}

func getModes(size int) func(*terminal, *request) ([]byte, error) {
	return func(t *terminal, r *request) ([]byte, error) {
		b := bytesOf(new(unix.Termios))[:size]
		return b, t.readModes(r.Request, b)
	}
}

// moment says when new modes take effect. It corresponds to the second argument of tcsetattr(3).
type moment int

const (
	now moment = iota
	afterDrain
	afterFlush
)

// setModes returns the handler for an ioctl that sets the modes. plain is the variant of that ioctl that
// takes effect immediately.
func setModes(plain uint32, size int, when moment) handler {
	return handler{reads: size, act: func(t *terminal, r *request) ([]byte, error) {
		if when != now {
			if err := t.drain(); err != nil {
				return nil, err
			}
		}
		if when == afterFlush {
			t.purge(session.PurgeReceive)
		}
		t.actionMu.Lock()
		defer t.actionMu.Unlock()
		return nil, t.changeModes(plain, r.memory[:size])
	}}
}

// changeModes applies new modes to the PTY and to the device. If the device refuses them, both keep
// their previous modes. The caller holds actionMu.
func (t *terminal) changeModes(request uint32, b []byte) error {
	if !t.isJammed() {
		t.inOrder(nil) // handle an earlier close first, while the old modes are still in force
	}

	before, err := t.modes()
	if err == nil {
		err = t.writeModes(request, b)
	}
	if err != nil {
		return err
	}

	after, err := t.modes() // read the modes back, because the kernel calculates the baud rate
	if err != nil {
		return err
	}

	err = t.apply(before, after)
	if err == unix.EINVAL {
		_ = t.writeModes(unix.TCSETS2, bytesOf(before))
	}
	return err
}

// apply sends the differences between two sets of modes to the device. If the device refuses them, apply
// restores the device's previous settings and returns EINVAL. The caller holds actionMu.
func (t *terminal) apply(before, after *unix.Termios) error {
	earlier := t.use.Lines.Status()
	err := t.applyModes(before, after, earlier)
	refusal, ok := errors.AsType[*uart.Refusal](err)
	if !ok {
		return err
	}
	if refusal.IsBus { // a Modbus bus keeps the rule's line settings, and the program still works
		if t.use.Lines.Status().Wanted != earlier.Wanted {
			t.note(err)
		}
		return nil
	}
	t.note(err)
	if !earlier.Line.IsZero() {
		_ = t.sendAndWait(uart.SetLine(earlier.Line)) // the device may have applied some of the new settings
	}
	return unix.EINVAL
}

// applyModes sends the controls for the differences between two sets of modes. Baud rate 0 switches DTR
// and RTS off until another rate is set (termios(3)).
func (t *terminal) applyModes(before, after *unix.Termios, now uart.Status) (err error) {
	wasOff, isOff := before.Cflag&unix.CBAUD == unix.B0, after.Cflag&unix.CBAUD == unix.B0
	s := port.SettingsOf(after)
	s.Baud = t.speed.Load().rate(s.Baud)
	if isOff || s.Baud == 0 {
		s.Baud = now.Line.Baud
	}
	if isOff && !wasOff && t.hasSignals() {
		err = t.sendAndWaitUnlessStalled(uart.Drive(line.ModemOutputs, 0))
	}
	isDifferent := s != now.Line || s != now.Wanted
	if err == nil && s.Baud != 0 && isDifferent {
		err = t.sendAndWaitUnlessStalled(uart.SetLine(s))
	}
	if err == nil && wasOff && !isOff {
		err = t.sendAndWaitUnlessStalled(uart.Opened())
	}
	return err
}
