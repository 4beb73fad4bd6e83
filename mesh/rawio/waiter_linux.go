package rawio

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// waiter is an epoll instance that watches one descriptor. The runtime's poller watches the instance,
// which becomes readable when it has events. The instance reports only the requested events, plus
// hang-up and error.
type waiter struct {
	epoll *os.File
	raw   syscall.RawConn

	// The waiting goroutine uses the fields below to pass its arguments to attempt. That function is
	// created only once, so that waiting does not allocate.
	file    *File
	try     func(fd uintptr) bool
	tries   int // number of calls of try during the last wait
	closed  bool
	attempt func(epoll uintptr) bool
}

func newWaiter(fd int, events uint32) (*waiter, error) {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	event := unix.EpollEvent{Events: events}
	if err := unix.EpollCtl(epoll, unix.EPOLL_CTL_ADD, fd, &event); err != nil {
		_ = unix.Close(epoll)
		return nil, os.NewSyscallError("epoll_ctl", err)
	}

	// os.NewFile registers a descriptor with the runtime's poller only if it is non-blocking.
	if err := unix.SetNonblock(epoll, true); err != nil {
		_ = unix.Close(epoll)
		return nil, os.NewSyscallError("fcntl", err)
	}
	w := &waiter{epoll: os.NewFile(uintptr(epoll), "epoll")}
	if w.raw, err = w.epoll.SyscallConn(); err != nil {
		w.close()
		return nil, err
	}

	w.attempt = func(uintptr) (done bool) {
		w.tries++
		done, w.closed = w.file.tryOnce(w.try)
		return done
	}
	return w, nil
}

// arm changes the set of events to wait for. Events that are already pending are also reported.
func (w *waiter) arm(fd int, events uint32) error {
	event := unix.EpollEvent{Events: events}
	var err error
	if closed := w.raw.Control(func(epoll uintptr) { err = unix.EpollCtl(int(epoll), unix.EPOLL_CTL_MOD, fd, &event) }); closed != nil {
		return ErrClosed
	}
	return os.NewSyscallError("epoll_ctl", err)
}

func (w *waiter) deadline(t time.Time) error {
	if err := w.epoll.SetReadDeadline(t); err != nil {
		return ErrClosed
	}
	return nil
}

func (w *waiter) close() { _ = w.epoll.Close() }
