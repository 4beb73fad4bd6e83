//go:build !portable

package port

import (
	"errors"
	"os"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/unix"
)

// errNotKept: the driver accepted the flag, but has not set it.
var errNotKept = errors.New("the driver did not keep the flag")

// lowLatency makes the driver pass on received bytes immediately. Otherwise an FTDI chip delays a short
// response by 16 ms. Most other chips have no such delay. A replug resets the setting. Setting the flag
// ASYNC_LOW_LATENCY needs no privileges. Some drivers have only a timer in sysfs, which only root may
// set.
func (p *Port) lowLatency(sysfsRoot string) error {
	err := p.control(setLowLatency)
	if err == nil || p.pty {
		return err
	}
	real, pathErr := filepath.EvalSymlinks(p.path)
	if pathErr != nil {
		return errors.Join(err, pathErr)
	}
	timer := filepath.Join(sysfsRoot, "bus", "usb-serial", "devices", ttyName(sysfsRoot, real, filepath.Base(real)), "latency_timer")
	if _, statErr := os.Stat(timer); statErr != nil {
		return err
	}
	return os.WriteFile(timer, []byte("1"), 0) // in milliseconds; 1 is the shortest
}

// serialStruct is struct serial_struct of linux/serial.h.
type serialStruct struct {
	kind, line                int32
	port                      uint32
	irq, flags                int32
	fifoSize, divisor, base   int32
	closeDelay                uint16
	ioType, reserved          uint8
	hub6                      int32
	closingWait, closingWait2 uint16
	memory                    uintptr
	memoryShift               uint16
	portHigh                  uint32
	mapBase                   uintptr
}

// asyncLowLatency is ASYNC_LOW_LATENCY of linux/tty_flags.h.
const asyncLowLatency = 1 << 13

func setLowLatency(fd int) error {
	var s serialStruct
	if err := ioctlSerial(fd, unix.TIOCGSERIAL, &s); err != nil {
		return err
	}
	if s.flags&asyncLowLatency != 0 {
		return nil
	}
	s.flags |= asyncLowLatency
	if err := ioctlSerial(fd, unix.TIOCSSERIAL, &s); err != nil {
		return err
	}
	if err := ioctlSerial(fd, unix.TIOCGSERIAL, &s); err != nil {
		return err
	}
	if s.flags&asyncLowLatency == 0 {
		return errNotKept
	}
	return nil
}

func ioctlSerial(fd int, request uintptr, s *serialStruct) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(unsafe.Pointer(s))); errno != 0 {
		return errno
	}
	return nil
}
