//go:build unix && (!linux || portable)

package port

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
)

// file is our own descriptor of a tty, in the runtime's poller.
type file struct {
	syscall.RawConn
	os     *os.File
	drains atomic.Int32 // calls of drain that have not returned
}

// newFile wraps a non-blocking descriptor. If it fails, it closes the descriptor.
func newFile(fd int, name string) (*file, error) {
	f := &file{os: os.NewFile(uintptr(fd), name)}
	err := f.os.SetDeadline(time.Time{}) // fails if the poller has refused the descriptor
	if err == nil {
		f.RawConn, err = f.os.SyscallConn()
	}
	if err != nil {
		_ = f.os.Close()
		return nil, fmt.Errorf("watch %s: %w", name, err)
	}
	return f, nil
}

func (f *file) SetReadDeadline(t time.Time) error  { return f.os.SetReadDeadline(t) }
func (f *file) SetWriteDeadline(t time.Time) error { return f.os.SetWriteDeadline(t) }

// Close waits for running system calls. It first drops unsent bytes if a drain is running, because flow
// control could block that drain.
func (f *file) Close() error {
	if f.drains.Load() > 0 {
		_ = f.Control(func(fd uintptr) { _ = flush(int(fd), unix.TCOFLUSH) })
	}
	return f.os.Close()
}

func read(fd uintptr, b []byte) (int, error)  { return transfer(unix.Read, fd, b) }
func write(fd uintptr, b []byte) (int, error) { return transfer(unix.Write, fd, b) }

func transfer(call func(int, []byte) (int, error), fd uintptr, b []byte) (int, error) {
	for {
		if n, err := call(int(fd), b); err != unix.EINTR {
			return max(n, 0), err
		}
	}
}

// tune does nothing: only Linux has an RS-485 mode and a flag for low latency.
func (p *Port) tune(Config) error { return nil }

// drainChip waits until the chip has sent its buffer, unless nothing was written. The system call cannot
// be interrupted. So it runs on a separate goroutine, which ends with Close at the latest.
func (p *Port) drainChip(ctx context.Context) error {
	if !p.written.Swap(false) {
		return nil
	}

	drained := make(chan error, 1)
	p.file.drains.Add(1)
	go func() {
		err := p.control(drain)
		for errors.Is(err, unix.EINTR) {
			err = p.control(drain)
		}
		p.file.drains.Add(-1)
		drained <- err
	}()

	select {
	case err := <-drained:
		if err != nil {
			return p.failed("drain", err)
		}
		return nil
	case <-ctx.Done():
		p.written.Store(true)
		return fmt.Errorf("drain port %q: %w", p.path, context.Cause(ctx))
	case <-p.closing:
		return ErrClosed
	}
}

// WatchModem calls changed with the modem lines that are on, first immediately and then after each
// change. It polls the lines every 100 ms. It blocks until ctx is done or the port is closed, and then
// returns nil. Errors: ErrNoModemLines, ErrGone.
func (p *Port) WatchModem(ctx context.Context, changed func(on line.ModemLines)) error {
	on, err := p.readModem()
	if err != nil {
		return ignoreClosed(err)
	}
	changed(on)
	return p.pollModem(ctx, func() error { return p.reportModem(&on, changed) })
}

// outputQueue returns the number of bytes in the driver's output queue.
func outputQueue(fd int) (int, error) { return unix.IoctlGetInt(fd, unix.TIOCOUTQ) }
