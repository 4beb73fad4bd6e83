package lab

import (
	"slices"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
)

// UART simulates a serial port with parity, modem lines and break, for agents started by StartAgentWithUARTs. It
// is a PTY whose ioctls are intercepted by the test. Its methods are safe for concurrent use.
type UART struct {
	// Path is the port's device path.
	Path string

	tty    *TTY
	number uint64 // device number (st_rdev) of the slave
	device func(UARTEvent) []byte

	mu      sync.Mutex
	opened  bool
	frame   uint32 // current frameBits, which a PTY does not store
	modem   int    // TIOCM bits
	history []UARTEvent

	round    func(baud uint32) uint32 // if nil, every baud rate is supported
	breaking bool
}

// UARTEvent records data received by a UART, a change of DTR or RTS, or the start of a break.
type UARTEvent struct {
	Line    line.Settings   // settings at the time, excluding flow control
	Modem   line.ModemLines // the outputs that are on
	Changed line.ModemLines // the outputs that have changed with this event
	Break   bool
	Bytes   string
}

// frameBits are the bits of c_cflag for data bits and parity.
const frameBits = unix.CSIZE | unix.PARENB | unix.PARODD

// NewUART creates a UART whose active modem inputs are the TIOCM bits in inputs. device is called for each event,
// never concurrently, and returns the device's response.
func NewUART(tb testing.TB, inputs int, device func(UARTEvent) []byte) *UART {
	tb.Helper()
	tty := NewTTY(tb)
	var stat unix.Stat_t
	if err := unix.Stat(tty.Path, &stat); err != nil {
		tb.Fatal(err)
	}
	u := &UART{Path: tty.Path, tty: tty, number: uint64(stat.Rdev), device: device, frame: unix.CS8, modem: inputs}

	raw, err := tty.master.SyscallConn()
	if err != nil {
		tb.Fatal(err)
	}
	var reader sync.WaitGroup
	reader.Go(func() {
		_ = raw.Read(func(uintptr) bool { // ends when the master is closed
			u.mu.Lock()
			defer u.mu.Unlock()
			u.receiveLocked()
			return false
		})
	})
	tb.Cleanup(func() {
		_ = tty.master.Close()
		reader.Wait()
	})
	return u
}

// History returns all events so far, oldest first.
func (u *UART) History() []UARTEvent {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.receiveLocked()
	return slices.Clone(u.history)
}

// receiveLocked passes any pending bytes from the agent to the device.
func (u *UART) receiveLocked() {
	for {
		var buf [4096]byte
		var n int
		err := control(u.tty.master, func(fd int) (err error) {
			n, err = unix.Read(fd, buf[:])
			return err
		})
		if err == unix.EINTR {
			continue
		}
		if err != nil || n == 0 {
			return
		}
		u.noteLocked(UARTEvent{Bytes: string(buf[:n])})
	}
}

// noteLocked adds the current line state to e, records it, and sends the device's response.
func (u *UART) noteLocked(e UARTEvent) {
	e.Line, e.Modem = u.lineLocked(), outputsOf(u.modem)
	u.history = append(u.history, e)
	if answer := u.device(e); len(answer) > 0 {
		_, _ = u.tty.Write(answer) // fails only when the test ends
	}
}

func (u *UART) lineLocked() line.Settings {
	t := u.termiosLocked()
	s := line.Settings{Baud: t.Ospeed, DataBits: 5 + uint8(t.Cflag&unix.CSIZE/unix.CS6)}
	switch t.Cflag & (unix.PARENB | unix.PARODD) {
	case unix.PARENB:
		s.Parity = line.ParityEven
	case unix.PARENB | unix.PARODD:
		s.Parity = line.ParityOdd
	}
	if t.Cflag&unix.CSTOPB != 0 {
		s.StopBits = line.StopTwo
	}
	return s
}

// termiosLocked returns the PTY's modes with the UART's data bits, parity and speed.
func (u *UART) termiosLocked() (t unix.Termios) {
	_ = control(u.tty.master, func(fd int) error { // fails only when the test ends
		found, err := unix.IoctlGetTermios(fd, unix.TCGETS2)
		if err == nil {
			t = *found
		}
		return err
	})
	t.Cflag = t.Cflag&^frameBits | u.frame
	if u.round != nil && t.Ospeed != 0 {
		t.Ospeed = u.round(t.Ospeed)
		t.Ispeed = t.Ospeed
	}
	return t
}

// driveLocked sets DTR and RTS from the TIOCM bits.
func (u *UART) driveLocked(bits int) {
	const outputs = unix.TIOCM_DTR | unix.TIOCM_RTS
	changed := (u.modem ^ bits) & outputs
	if u.modem ^= changed; changed != 0 {
		u.noteLocked(UARTEvent{Changed: outputsOf(changed)})
	}
}

func outputsOf(bits int) (on line.ModemLines) {
	if bits&unix.TIOCM_DTR != 0 {
		on |= line.DTR
	}
	if bits&unix.TIOCM_RTS != 0 {
		on |= line.RTS
	}
	return on
}
