//go:build !portable

package port

import (
	"context"
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/rawio"
)

// file is our own descriptor of a tty.
type file = rawio.File

func newFile(fd int, name string) (*file, error) { return rawio.NewFile(fd, name) }
func read(fd uintptr, b []byte) (int, error)     { return rawio.Read(fd, b) }
func write(fd uintptr, b []byte) (int, error)    { return rawio.Write(fd, b) }

// tune does the steps 5 and 6 of the package comment.
func (p *Port) tune(c Config) error {
	if err := p.setRS485(c.RS485); err != nil {
		return err
	}
	if err := p.lowLatency(c.SysfsRoot); err != nil {
		p.log.Debug("low latency not set", "path", p.path, "err", err)
	}
	return nil
}

// errDrained ends the thread that waits for the chip.
var errDrained = errors.New("the chip has sent its bytes")

// drainChip waits in the kernel until the chip has sent its buffer, which can take seconds at a low baud
// rate. Querying a USB chip takes a millisecond or more. So drainChip does nothing if nothing was
// written, which preserves the timing of a reset with DTR and RTS.
func (p *Port) drainChip(ctx context.Context) error {
	if !p.written.Swap(false) {
		return nil
	}

	waiter, err := startInterruptible(func() error {
		if err := p.control(drain); err != nil {
			return err
		}
		return errDrained
	})
	if err != nil {
		return nil // don't start a wait that cannot be interrupted, since flow control could block it forever
	}
	defer waiter.stop()

	select {
	case <-waiter.ended:
		if errors.Is(waiter.err, errDrained) {
			return nil
		}
		return p.failed("drain", waiter.err)
	case <-ctx.Done():
		p.written.Store(true)
		return fmt.Errorf("drain port %q: %w", p.path, context.Cause(ctx))
	case <-p.closing:
		return ErrClosed
	}
}

// outputQueue returns the number of bytes in the driver's output queue. It runs for each response of the device, and
// does not wait for the hardware. So it bypasses Go's scheduler, for the reason that package rawio gives.
func outputQueue(fd int) (int, error) {
	var n int32
	if _, _, errno := unix.RawSyscall(unix.SYS_IOCTL, uintptr(fd), unix.TIOCOUTQ, uintptr(unsafe.Pointer(&n))); errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
