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

// ErrClosed is what every method returns after Close. It unwraps to net.ErrClosed.
var ErrClosed = fmt.Errorf("descriptor closed: %w", net.ErrClosed)

// File is a descriptor in non-blocking mode whose readers are woken only when there
// is something to read.
//
// The runtime's poller wakes a reader also when there is room to write. An agent that
// waits for a datagram was woken so when the other side had taken the last one, and
// when the application had read its PTY. So a File has an epoll instance of its own,
// which asks for data only, and the runtime's poller watches that instance. A second
// one is for writers; it is made when a writer has to wait for the first time.
//
// It is a syscall.RawConn. One goroutine at a time may Read, and one may Write; any may
// call Control. The caller of NewFile closes it.
type File struct {
	fd    uintptr
	name  string
	in    *waiter
	turns *turns // see Dedicate

	closeMu sync.RWMutex // read-locked during system calls on fd, so that Close waits for them
	closed  bool

	mu            sync.Mutex // guards the fields below
	out           *waiter    // nil until a writer had to wait
	writeDeadline time.Time  // deadline of writers
}

var _ syscall.RawConn = (*File)(nil)

// NewFile makes a File of a descriptor and sets it to non-blocking mode. The File then
// owns the descriptor; if NewFile fails, it closes it. The name is for errors.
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
	return &File{fd: uintptr(fd), name: name, in: in, turns: &turns{}}, nil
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

// Read calls try at once (but see Drained), and again whenever there is something to read, until try
// returns true. Errors: ErrClosed, os.ErrDeadlineExceeded.
func (f *File) Read(try func(fd uintptr) bool) error {
	if f.turns.isUsed.Load() {
		return f.readInTurns(try)
	}
	// If the last Read had to wait, the first try of this one most likely finds nothing.
	if f.in.tries > 1 {
		yieldToForwarders()
	}
	return f.wait(f.in, try)
}

// yieldToForwarders yields to the goroutines that forward the bytes of the last Read.
// With several processors they do not wait for the reader anyway.
func yieldToForwarders() {
	if runtime.GOMAXPROCS(0) == 1 {
		runtime.Gosched()
	}
}

// Write calls try at once, and again whenever there is room, until try returns true.
// Errors: ErrClosed, os.ErrDeadlineExceeded.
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

// writer returns the waiter for writers, which it makes at first use.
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

// wait calls try until it returns true, and waits with w in between.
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

// SetReadDeadline makes Read fail with os.ErrDeadlineExceeded from t on; the
// zero time is never.
func (f *File) SetReadDeadline(t time.Time) error { return f.in.deadline(t) }

// SetWriteDeadline is the same for a Write that has to wait.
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

	f.turns.end(f.in.close)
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
