//go:build !portable

package port

import (
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/problem"
)

// hasRS485: the system can switch the direction of an RS-485 line.
const hasRS485 = true

// serialRS485 is struct serial_rs485 of linux/serial.h.
type serialRS485 struct {
	flags, before, after uint32
	reserved             [5]uint32
}

// The bits of serialRS485.flags.
const (
	rs485Enabled    = 1 << 0
	rs485OnSend     = 1 << 1
	rs485AfterSend  = 1 << 2
	rs485ReceiveToo = 1 << 4
	rs485Terminate  = 1 << 5
)

// kernelRS485 converts r to the argument of the ioctl TIOCSRS485.
func kernelRS485(r line.RS485) serialRS485 {
	s := serialRS485{
		flags:  rs485Enabled,
		before: uint32(max(r.BeforeSend, 0).Milliseconds()), after: uint32(max(r.AfterSend, 0).Milliseconds()),
	}
	for _, bit := range [...]struct {
		set  bool
		flag uint32
	}{
		{r.RTSOnSend != line.DriveOff, rs485OnSend}, {r.RTSAfterSend == line.DriveOn, rs485AfterSend},
		{r.ReceiveDuringSend, rs485ReceiveToo}, {r.Terminate, rs485Terminate},
	} {
		if bit.set {
			s.flags |= bit.flag
		}
	}
	return s
}

// setRS485 applies the mode (Documentation/driver-api/serial/serial-rs485.rst).
func (p *Port) setRS485(r line.RS485) error {
	if !r.On {
		return nil
	}
	s := kernelRS485(r)
	err := p.control(func(fd int) error {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.TIOCSRS485, uintptr(unsafe.Pointer(&s))); errno != 0 {
			return errno
		}
		return nil
	})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.ENOTTY), errors.Is(err, unix.EINVAL), errors.Is(err, unix.EOPNOTSUPP):
		return problem.Advise(fmt.Errorf("%w (%w)", ErrNoRS485, err), "remove rs485 if the adapter switches direction automatically")
	}
	return p.failed("set RS-485 mode of", err)
}
