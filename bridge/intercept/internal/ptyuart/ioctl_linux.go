package ptyuart

import (
	"maps"
	"slices"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/seccomp"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// Sizes of the kernel's structures, in bytes.
const (
	intSize      = 4
	termioSize   = 18
	termiosSize  = 36
	termios2Size = 44
	maxArgument  = termios2Size
)

// handler implements one ioctl, with either query or act. Both return the bytes to write to the address
// in the ioctl's argument. The handler of TIOCMIWAIT has neither function.
type handler struct {
	reads int                                       // the number of bytes to read from the argument's address
	query func(*terminal, *request) ([]byte, error) // runs inline, and must not block
	act   func(*terminal, *request) ([]byte, error) // runs as a task, and may block
}

var handlers = map[uint32]handler{
	unix.TCGETA:      {query: getModes(termioSize)},
	unix.TCSETA:      setModes(unix.TCSETA, termioSize, now),
	unix.TCSETAW:     setModes(unix.TCSETA, termioSize, afterDrain),
	unix.TCSETAF:     setModes(unix.TCSETA, termioSize, afterFlush),
	unix.TCGETS:      {query: getModes(termiosSize)},
	unix.TCSETS:      setModes(unix.TCSETS, termiosSize, now),
	unix.TCSETSW:     setModes(unix.TCSETS, termiosSize, afterDrain),
	unix.TCSETSF:     setModes(unix.TCSETS, termiosSize, afterFlush),
	unix.TCGETS2:     {query: getModes(termios2Size)},
	unix.TCSETS2:     setModes(unix.TCSETS2, termios2Size, now),
	unix.TCSETSW2:    setModes(unix.TCSETS2, termios2Size, afterDrain),
	unix.TCSETSF2:    setModes(unix.TCSETS2, termios2Size, afterFlush),
	unix.TIOCMGET:    {act: (*terminal).getLines},
	unix.TIOCMSET:    {reads: intSize, act: (*terminal).setLines},
	unix.TIOCMBIS:    {reads: intSize, act: (*terminal).setLines},
	unix.TIOCMBIC:    {reads: intSize, act: (*terminal).setLines},
	unix.TIOCMIWAIT:  {},
	unix.TIOCGICOUNT: {query: (*terminal).getCounts},
	unix.TCSBRK:      {act: (*terminal).sendBreak},
	unix.TCSBRKP:     {act: (*terminal).sendBreak},
	unix.TIOCSBRK:    {act: (*terminal).sendBreak},
	unix.TIOCCBRK:    {act: (*terminal).sendBreak},
	unix.TCFLSH:      {act: (*terminal).flush},
	unix.TIOCGSERIAL: {query: (*terminal).getSerial},
	unix.TIOCSSERIAL: {reads: 7 * intSize, act: (*terminal).setSerial},
	unix.TIOCEXCL:    {query: func(*terminal, *request) ([]byte, error) { return nil, nil }},
}

// Requests returns the ioctl requests that Serve handles.
func Requests() []uint32 { return slices.Sorted(maps.Keys(handlers)) }

func (r *request) isDrain() bool { return r.Request == unix.TCSBRK && r.Argument != 0 }

func (r *request) isFlush() bool { return r.Request == unix.TCFLSH }

// word returns the 32-bit integer with this index in the memory that the ioctl's argument points to.
func (r *request) word(index int) (value uint32) {
	copy(bytesOf(&value), r.memory[index*intSize:])
	return value
}

func bytesOf[T any](value *T) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(value)), unsafe.Sizeof(*value))
}

// breakTime is the duration of a break if the program does not specify one. Linux uses the same value.
const breakTime = 250 * time.Millisecond

func (t *terminal) sendBreak(r *request) ([]byte, error) {
	if r.isDrain() {
		return nil, t.drain()
	}
	c := uart.Break(time.Duration(uint32(r.Argument)) * time.Second / 10)
	switch {
	case r.Request == unix.TIOCSBRK:
		c = uart.BeginBreak()
	case r.Request == unix.TIOCCBRK:
		c = uart.EndBreak()
	case r.Argument == 0:
		c = uart.Break(breakTime)
	}
	return nil, t.signal(c)
}

func (t *terminal) flush(r *request) ([]byte, error) {
	bits, ok := map[uintptr]uint64{
		unix.TCIFLUSH: session.PurgeReceive, unix.TCOFLUSH: session.PurgeTransmit,
		unix.TCIOFLUSH: session.PurgeReceive | session.PurgeTransmit,
	}[r.Argument]
	if !ok {
		return nil, unix.EINVAL
	}
	t.purge(bits)
	return nil, nil
}

// purge drops queued bytes in the PTY, the session and the device's driver. It does not wait for the
// owner, or for jammed output.
func (t *terminal) purge(bits uint64) {
	send := func(isInOrder bool) {
		isBus := t.use.IsModbus() // on a Modbus bus the Use drops the response itself, and sends no control
		if isBus {
			t.use.Purge(bits)
		}
		if bits&session.PurgeReceive != 0 {
			t.input.flush(isInOrder && !isBus)
		}
		if !isBus {
			t.use.Purge(bits)
		}
	}

	if !t.isJammed() {
		t.inOrder(func() { send(true) })
		return
	}

	if bits&session.PurgeTransmit != 0 {
		_ = t.tty.Slave.Control(func(fd uintptr) { _ = unix.IoctlSetInt(int(fd), unix.TCFLSH, unix.TCOFLUSH) })
		_ = t.tty.Master.Control(func(fd uintptr) { _ = unix.IoctlSetInt(int(fd), unix.TCFLSH, unix.TCIFLUSH) })
	}
	send(false)
}

// modemBits maps each modem line to its bit in the TIOCM ioctls.
var modemBits = map[line.ModemLines]uint32{
	line.DTR: unix.TIOCM_DTR, line.RTS: unix.TIOCM_RTS, line.CTS: unix.TIOCM_CTS,
	line.DSR: unix.TIOCM_DSR, line.DCD: unix.TIOCM_CD, line.RI: unix.TIOCM_RI,
}

func linesOf(bits uint32) (lines line.ModemLines) {
	for l, bit := range modemBits {
		if bits&bit != 0 {
			lines |= l
		}
	}
	return lines
}

func (t *terminal) getLines(*request) ([]byte, error) {
	if !t.hasSignals() {
		return nil, unix.ENOTTY
	}
	if !t.isJammed() {
		t.inOrder(nil) // forward the program's open first, because it raises DTR and RTS
	}
	m := t.use.Lines.Status()
	if m.Known == 0 {
		return nil, unix.EIO
	}
	var bits uint32
	for l, bit := range modemBits {
		if m.On.Has(l) {
			bits |= bit
		}
	}
	return bytesOf(&bits), nil
}

func (t *terminal) setLines(r *request) ([]byte, error) {
	on := linesOf(r.word(0))
	mask := on
	switch r.Request {
	case unix.TIOCMSET:
		mask = line.ModemOutputs
	case unix.TIOCMBIC:
		on = 0
	}
	return nil, t.signal(uart.Drive(mask, on))
}

// awaitInputs implements TIOCMIWAIT. It responds when one of the modem inputs in the call's argument has
// changed, compared with the counters in before.
func (t *terminal) awaitInputs(c *seccomp.Call, before uart.Changes, changed <-chan struct{}) {
	if !t.hasSignals() {
		c.Respond(unix.ENOTTY)
		return
	}

	wanted := linesOf(uint32(c.Argument))
	poll := time.NewTicker(signalPoll)
	defer poll.Stop()
	for {
		if changedInputs(before, t.use.Lines.Status().Changes)&wanted != 0 {
			c.Respond(0)
			return
		}

		select {
		case <-changed:
			changed = t.nextChange()
		case <-t.ctx.Done():
			t.beforeFailure(t.ctx.Err())
			c.Respond(unix.EIO)
			return
		case <-poll.C:
			if c.Yield() {
				return
			}
		}
	}
}

// changedInputs returns the modem inputs whose change counters differ between before and now.
func changedInputs(before, now uart.Changes) (changed line.ModemLines) {
	if now.CTS != before.CTS {
		changed |= line.CTS
	}
	if now.DSR != before.DSR {
		changed |= line.DSR
	}
	if now.DCD != before.DCD {
		changed |= line.DCD
	}
	if now.RI != before.RI {
		changed |= line.RI
	}
	return changed
}

// getCounts implements TIOCGICOUNT, and returns a struct serial_icounter_struct. The error counters are
// zero, because the owner does not report line errors.
func (t *terminal) getCounts(*request) ([]byte, error) {
	if !t.hasSignals() {
		return nil, unix.EINVAL
	}
	m := t.use.Lines.Status().Changes
	return bytesOf(&[20]uint32{m.CTS, m.DSR, m.RI, m.DCD, uint32(t.input.count()), uint32(t.sent.Load())}), nil
}
