package rawio

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// ErrClosed is returned by the methods of a File after Close. It unwraps to net.ErrClosed.
var ErrClosed = fmt.Errorf("descriptor closed: %w", net.ErrClosed)

// File is a descriptor in non-blocking mode whose readers are woken only when there
// is something to read.
//
// The runtime's poller also wakes a reader when its descriptor becomes writable. An agent that waits
// for data would be woken whenever the other side consumes a datagram, or a program reads its PTY. So
// each File has its own epoll instance, which subscribes only to incoming data, and the runtime's
// poller watches that instance. A second instance is created for writers, the first time that a writer
// has to wait.
//
// File implements syscall.RawConn. Only one goroutine at a time may call Read, and only one may call
// Write. Any goroutine may call Control. The caller of NewFile closes the File.
type File struct {
	fd      uintptr
	name    string
	in      *waiter
	wakeups *wakeups // used by Read after Dedicate

	closeMu sync.RWMutex // read-locked during system calls on fd, so that Close waits for them
	closed  bool

	mu            sync.Mutex // guards the fields below
	out           *waiter    // nil until a writer has to wait
	writeDeadline time.Time
}

var _ syscall.RawConn = (*File)(nil)

// NewFile creates a File from a descriptor, and sets the descriptor to non-blocking mode. It takes
// ownership of the descriptor, and closes it if it fails. name is used in error messages.
func NewFile(fd int, name string) (*File, error) {
	if err := unix.SetNonblock(fd, true); err != nil {
		_ = unix.Close(fd)
		return nil, fmt.Errorf("set %s to non-blocking mode: %w", name, err)
	}
	in, err := newWaiter(fd, unix.EPOLLIN|unix.EPOLLPRI|unix.EPOLLRDHUP)
	if err != nil {
		_ = unix.Close(fd)
		return nil, fmt.Errorf("watch %s: %w", name, err)
	}
	return &File{fd: uintptr(fd), name: name, in: in, wakeups: &wakeups{}}, nil
}

// Control runs do with the descriptor. Close waits until do returns. Errors: ErrClosed.
func (f *File) Control(do func(fd uintptr)) error {
	f.closeMu.RLock()
	defer f.closeMu.RUnlock()
	if f.closed {
		return ErrClosed
	}
	do(f.fd)
	return nil
}

// Read calls try immediately, and again whenever there is something to read, until try returns true.
// Drained can skip the first call. Read can return ErrClosed or os.ErrDeadlineExceeded.
func (f *File) Read(try func(fd uintptr) bool) error {
	if f.wakeups.isUsed.Load() {
		return f.readOnWakeups(try)
	}
	// If the last Read had to wait, the first try of this Read will probably find nothing. So let other
	// goroutines run first.
	if f.in.tries > 1 {
		yieldToForwarders()
	}
	return f.wait(f.in, try)
}

// yieldToForwarders lets the goroutines run that forward the data from the last Read. This is needed
// only with one CPU, because they otherwise run in parallel with the reader.
func yieldToForwarders() {
	if runtime.GOMAXPROCS(0) == 1 {
		runtime.Gosched()
	}
}

// Write calls try immediately, and again whenever the descriptor becomes writable, until try returns
// true. It can return ErrClosed or os.ErrDeadlineExceeded.
func (f *File) Write(try func(fd uintptr) bool) error {
	switch done, closed := f.tryOnce(try); {
	case closed:
		return ErrClosed
	case done:
		return nil
	}
	out, err := f.writer()
	if err != nil {
		return err
	}
	if err := f.arm(out, unix.EPOLLOUT); err != nil {
		return err
	}
	err = f.wait(out, try)
	if armErr := f.arm(out, 0); err == nil && !errors.Is(armErr, ErrClosed) {
		err = armErr
	}
	return err
}

// writer returns the waiter for writers, and creates it on first use.
func (f *File) writer() (*waiter, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.out != nil {
		return f.out, nil
	}

	var out *waiter
	var err error
	if closed := f.Control(func(fd uintptr) { out, err = newWaiter(int(fd), 0) }); closed != nil {
		return nil, closed
	}
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", f.name, err)
	}
	if err := out.deadline(f.writeDeadline); err != nil {
		out.close()
		return nil, fmt.Errorf("watch %s: %w", f.name, err)
	}

	f.out = out
	return out, nil
}

func (f *File) arm(w *waiter, events uint32) error {
	var err error
	if closed := f.Control(func(fd uintptr) { err = w.arm(int(fd), events) }); closed != nil {
		return closed
	}
	if err != nil {
		return fmt.Errorf("watch %s: %w", f.name, err)
	}
	return nil
}

// wait calls try until it returns true. Between the calls, it waits for an event from w.
func (f *File) wait(w *waiter, try func(fd uintptr) bool) error {
	w.file = f
	w.try = try
	w.tries = 0
	err := w.raw.Read(w.attempt)
	closed := w.closed
	w.file, w.try = nil, nil
	if closed {
		return ErrClosed
	}
	return waitError(err)
}

// waitError translates an error of the runtime's poller.
func waitError(err error) error {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return os.ErrDeadlineExceeded
	case err != nil:
		return ErrClosed
	}
	return nil
}

// tryOnce calls try, unless the file is closed.
func (f *File) tryOnce(try func(fd uintptr) bool) (done, closed bool) {
	f.closeMu.RLock()
	defer f.closeMu.RUnlock()
	if f.closed {
		return true, true
	}
	return try(f.fd), false
}

// SetReadDeadline makes Read fail with os.ErrDeadlineExceeded once t has passed. The zero time removes
// the deadline.
func (f *File) SetReadDeadline(t time.Time) error { return f.in.deadline(t) }

// SetWriteDeadline sets the deadline for Write. It affects only a Write that has to wait.
func (f *File) SetWriteDeadline(t time.Time) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.writeDeadline = t
	if f.out != nil {
		return f.out.deadline(t)
	}
	return f.Control(func(uintptr) {})
}

// Close waits for running system calls on the descriptor and closes it. Waiting readers and
// writers get ErrClosed. Later calls do nothing.
func (f *File) Close() error {
	f.closeMu.Lock()
	if f.closed {
		f.closeMu.Unlock()
		return nil
	}
	f.closed = true
	err := unix.Close(int(f.fd))
	f.closeMu.Unlock()

	f.wakeups.end(f.in.close)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.out != nil {
		f.out.close()
	}
	if err != nil {
		return fmt.Errorf("close %s: %w", f.name, err)
	}
	return nil
}
