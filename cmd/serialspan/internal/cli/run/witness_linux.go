//go:build !portable

package run

import (
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// witness detects which signals come from the terminal. The terminal sends its signals to the whole process
// group, so we must not forward them as well: many programs quit without cleaning up when they get a second
// SIGINT. Go does not report the sender of a signal. So a helper process in our group blocks all signals, and
// reports on request whether the kernel has sent it a given signal.
//
// The kernel signals the newest member of a group first, so the witness receives a signal before we do.
type witness struct {
	pid    int // the helper's PID; 0 if there is no helper
	socket int
}

// startWitness starts a witness if this process has a terminal. If there is no terminal, or the start fails, no
// signal counts as coming from the terminal.
func startWitness() *witness {
	tty, err := unix.Open("/dev/tty", unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return &witness{}
	}
	_ = unix.Close(tty)

	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return &witness{}
	}
	defer unix.Close(pair[1])

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	pid, errno := forkWitness(uintptr(pair[0]), uintptr(pair[1]), new(witnessMemory))
	if errno != 0 {
		_ = unix.Close(pair[0])
		return &witness{}
	}

	_ = unix.SetsockoptTimeval(pair[0], unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 5}) // the witness does not respond if somebody stops it
	return &witness{pid: int(pid), socket: pair[0]}
}

// sawTerminal reports whether the terminal has sent s to our process group since the last call for that signal.
func (w *witness) sawTerminal(s unix.Signal) bool {
	if w.pid == 0 {
		return false
	}
	message := []byte{byte(s)}
	n, err := unix.SendmsgN(w.socket, message, nil, nil, unix.MSG_NOSIGNAL)
	for again := err == nil; again; again = err == unix.EINTR {
		n, err = unix.Read(w.socket, message)
	}
	if n != 1 {
		w.stop()
	}
	return n == 1 && message[0] == 1
}

func (w *witness) stop() {
	if w.pid == 0 {
		return
	}
	_ = unix.Close(w.socket)
	_ = unix.Kill(w.pid, unix.SIGKILL)
	for err := error(unix.EINTR); err == unix.EINTR; {
		_, err = unix.Wait4(w.pid, nil, unix.WALL, nil)
	}
	w.pid = 0
}

// witnessMemory holds the variables of forkWitness, whose stack must stay small.
type witnessMemory struct {
	set, before uint64
	info        unix.Siginfo
	noWait      unix.Timespec
	message     byte
}

// sentByKernel is SI_KERNEL.
const sentByKernel = 0x80

// forkWitness forks the witness process, which responds on childSocket until parentSocket is closed. That
// process has no Go runtime, so it must call nothing that may grow the stack. It causes no SIGCHLD when it ends,
// and wait4 counts it as a child only with the WALL flag.
//
//go:nosplit
//go:norace
func forkWitness(parentSocket, childSocket uintptr, m *witnessMemory) (pid uintptr, errno unix.Errno) {
	m.set = ^uint64(0)
	_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK,
		uintptr(unsafe.Pointer(&m.set)), uintptr(unsafe.Pointer(&m.before)), sigsetSize, 0, 0)
	pid, _, errno = syscall.RawSyscall6(unix.SYS_CLONE, 0, 0, 0, 0, 0, 0)
	if pid != 0 || errno != 0 {
		_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&m.before)), 0, sigsetSize, 0, 0)
		return pid, errno
	}

	_, _, _ = syscall.RawSyscall6(unix.SYS_CLOSE, parentSocket, 0, 0, 0, 0, 0)
	for {
		if n, _, _ := syscall.RawSyscall6(unix.SYS_READ, childSocket, uintptr(unsafe.Pointer(&m.message)), 1, 0, 0, 0); n != 1 {
			_, _, _ = syscall.RawSyscall6(unix.SYS_EXIT_GROUP, 0, 0, 0, 0, 0, 0)
		}

		m.set = 1 << ((m.message - 1) & 63)
		m.info.Code = 0
		_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGTIMEDWAIT, uintptr(unsafe.Pointer(&m.set)),
			uintptr(unsafe.Pointer(&m.info)), uintptr(unsafe.Pointer(&m.noWait)), sigsetSize, 0, 0)

		m.message = 0
		if m.info.Code == sentByKernel {
			m.message = 1
		}
		_, _, _ = syscall.RawSyscall6(unix.SYS_WRITE, childSocket, uintptr(unsafe.Pointer(&m.message)), 1, 0, 0, 0)
	}
}
