package seccomp

import (
	"fmt"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/rawio"
)

// data, notification and response mirror the kernel's structs seccomp_data, seccomp_notif and
// seccomp_notif_resp.
type (
	data struct {
		number, arch uint32
		instruction  uint64
		args         [6]uint64
	}
	notification struct {
		id            uint64
		thread, flags uint32
		data          data
	}
	response struct {
		id    uint64
		value int64
		errno int32 // the negated error number, or 0
		flags uint32
	}
)

// Config specifies which calls a Listener receives.
type Config struct {
	// Requests lists the ioctl request numbers to intercept. It must have 1 to 200 entries.
	Requests []uint32
	// Interruptible lets any signal interrupt an intercepted call, as on kernels before Linux 5.19.
	Interruptible bool
}

// Listener receives the intercepted ioctl system calls of each process that was started inside Do. Only one
// goroutine at a time may call Receive.
type Listener struct {
	file     *rawio.File
	killable bool
	work     chan func() // functions to run on the thread with the filter
	thread   sync.WaitGroup
}

// Listen creates a Listener, and verifies with a test process that it can handle calls. Its error says
// what the kernel or a security policy does not allow. The caller must Close the Listener.
func Listen(c Config) (*Listener, error) {
	if ownArch() == 0 {
		return nil, fmt.Errorf("it is not supported on %s", runtime.GOARCH)
	}

	l := &Listener{work: make(chan func())}
	l.thread.Go(func() {
		runtime.LockOSThread() // never unlocked, so that the thread and its filter end with this goroutine
		for f := range l.work {
			f()
		}
	})

	var fd int
	var err error
	l.Do(func() { fd, l.killable, err = install(c.Requests, !c.Interruptible) })
	if err == nil {
		l.file, err = rawio.NewFile(fd, "seccomp listener")
	}
	if err == nil {
		err = l.probe(c.Requests[0])
	}
	if err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// Do runs f on the thread with the filter, and waits for f to return. The thread lives until Close.
func (l *Listener) Do(f func()) {
	done := make(chan struct{})
	l.work <- func() {
		defer close(done)
		f()
	}
	<-done
}

// Close makes Receive return. If programs are still running, their intercepted ioctls fail with ENOSYS
// from now on.
func (l *Listener) Close() {
	if l.file != nil {
		_ = l.file.Close()
	}
	close(l.work)
	l.thread.Wait()
}

// Receive waits for the next call. The caller must complete the call with Respond or Continue. After
// Close, Receive returns rawio.ErrClosed.
func (l *Listener) Receive() (*Call, error) {
	var n notification
	var errno unix.Errno
	err := l.file.Read(func(fd uintptr) bool {
		for isReadable(fd) { // poll first, because the ioctl blocks even with O_NONBLOCK
			n = notification{}
			errno = ioctl(fd, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n))
			if errno != unix.ENOENT && errno != unix.EINTR {
				return true // the loop retries on ENOENT, which means that a signal has just ended the call
			}
		}
		return false
	})
	switch {
	case err != nil:
		return nil, err
	case errno != 0:
		return nil, fmt.Errorf("receive a system call: %w", errno)
	}

	return &Call{
		Thread: int(n.thread), IsForeign: n.data.arch != ownArch(), listener: l, id: n.id,
		Ioctl: Ioctl{FD: int32(n.data.args[0]), Request: uint32(n.data.args[1]), Argument: uintptr(n.data.args[2])},
	}, nil
}

func isReadable(fd uintptr) bool {
	fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	for {
		// Also retry on POLLERR, which means that a signal arrived while the kernel was waiting for the
		// listener's lock.
		if _, err := unix.Poll(fds, 0); err != unix.EINTR && fds[0].Revents&unix.POLLERR == 0 {
			return fds[0].Revents&unix.POLLIN != 0
		}
	}
}

func ioctl(fd uintptr, request uint32, argument unsafe.Pointer) unix.Errno {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, uintptr(request), uintptr(argument))
	return errno
}

// control performs an ioctl on the listener. After Close it fails with ENOENT, just as it does for a
// call that has ended.
func (l *Listener) control(request uint32, argument unsafe.Pointer) unix.Errno {
	errno := unix.ENOENT
	_ = l.file.Control(func(fd uintptr) {
		for errno = unix.EINTR; errno == unix.EINTR; {
			errno = ioctl(fd, request, argument)
		}
	})
	return errno
}
