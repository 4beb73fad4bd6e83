package lab

import (
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// uartRequests lists the ioctls that the test intercepts; see seccomp_unotify(2).
var uartRequests = []uint32{
	unix.TCGETS, unix.TCGETS2, unix.TCSETS, unix.TCSETSW, unix.TCSETSF, unix.TCSETS2, unix.TCSETSW2, unix.TCSETSF2,
	unix.TIOCMGET, unix.TIOCMSET, unix.TIOCMBIS, unix.TIOCMBIC, unix.TIOCSBRK, unix.TIOCCBRK, unix.TCFLSH,
}

// StartAgentWithUARTs starts a local agent that can use the simulated UARTs.
func StartAgentWithUARTs(tb testing.TB, name, secretFile string, more Settings, uarts []*UART) *Agent {
	tb.Helper()
	return StartAgentWith(tb, AgentOptions{UARTs: uarts}, name, secretFile, more)
}

// starterWithUARTs returns a function that starts a command with its ioctls on the UARTs intercepted.
func starterWithUARTs(tb testing.TB, uarts []*UART) func(*exec.Cmd) error {
	var servers sync.WaitGroup
	tb.Cleanup(servers.Wait) // runs after the agent has stopped
	return func(cmd *exec.Cmd) error {
		started := make(chan error)
		servers.Go(func() {
			listener, err := startFiltered(cmd)
			started <- err
			if err == nil {
				serveUARTs(listener, uarts)
			}
		})
		return <-started
	}
}

// startFiltered starts cmd under a seccomp filter for uartRequests, and returns the filter's listener.
func startFiltered(cmd *exec.Cmd) (listener int, err error) {
	// A seccomp filter applies to one thread and its children, so use a locked thread that exits with the
	// goroutine. The main thread never exits. If we land on it, keep it occupied and retry on another.
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		if unix.Gettid() == os.Getpid() {
			defer runtime.UnlockOSThread()
			listener, err = startFiltered(cmd)
			return
		}

		if listener, err = installFilter(); err != nil {
			return
		}
		if err = cmd.Start(); err != nil {
			_ = unix.Close(listener)
		}
	}()
	<-done
	return listener, err
}

func installFilter() (int, error) {
	const (
		load  = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		equal = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		// Offsets in struct seccomp_data, on a little-endian machine.
		number, request = 0, 24
	)

	n := uint8(len(uartRequests))
	filter := []unix.SockFilter{{Code: load, K: number}, {Code: equal, K: unix.SYS_IOCTL, Jf: n + 1}, {Code: load, K: request}}
	for i, r := range uartRequests {
		filter = append(filter, unix.SockFilter{Code: equal, K: r, Jt: n - uint8(i)})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW}, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})

	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, fmt.Errorf("set no_new_privs: %w", err)
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, fmt.Errorf("install seccomp filter: %w", errno)
	}
	return int(fd), nil
}

// notification is struct seccomp_notif.
type notification struct {
	id     uint64
	thread uint32
	_      [20]byte
	args   [6]uint64
}

// response is struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     [12]byte // return value and errno, both 0
	flags uint32
}

// serveUARTs handles intercepted ioctls until no process uses the filter, and then closes the listener.
func serveUARTs(listener int, uarts []*UART) {
	defer unix.Close(listener)
	for {
		ready := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, -1); err != nil {
			continue // interrupted by a signal
		}
		if ready[0].Revents&unix.POLLIN == 0 {
			return
		}

		var n notification
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&n))); errno != 0 {
			continue // the caller was interrupted by a signal, and will retry
		}

		r := response{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		var stat unix.Stat_t
		if unix.Stat(fmt.Sprintf("/proc/%d/fd/%d", n.thread, int32(n.args[0])), &stat) == nil {
			i := slices.IndexFunc(uarts, func(u *UART) bool { return u.number == uint64(stat.Rdev) })
			if i >= 0 && uarts[i].ioctl(int(n.thread), uint32(n.args[1]), uintptr(n.args[2])) {
				r.flags = 0
			}
		}

		for {
			if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&r))); errno != unix.EINTR {
				break
			}
		}
	}
}

// ioctl handles an ioctl from the given thread. It returns false if the kernel should also run it on the PTY.
func (u *UART) ioctl(thread int, request uint32, argument uintptr) (answered bool) {
	get := func(offset uintptr) uint32 {
		var word [4]byte
		_, _ = unix.ProcessVMReadv(thread, []unix.Iovec{{Base: &word[0], Len: 4}}, []unix.RemoteIovec{{Base: argument + offset, Len: 4}}, 0)
		return binary.NativeEndian.Uint32(word[:])
	}
	put := func(b []byte) bool {
		local := []unix.Iovec{{Base: &b[0]}}
		local[0].SetLen(len(b))
		_, err := unix.ProcessVMWritev(thread, local, []unix.RemoteIovec{{Base: argument, Len: len(b)}}, 0)
		return err == nil
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	u.receiveLocked()
	if !u.opened { // treat the first ioctl as the open, at which Linux raises both outputs
		u.opened = true
		u.driveLocked(unix.TIOCM_DTR | unix.TIOCM_RTS)
	}

	switch request {
	case unix.TCGETS, unix.TCGETS2:
		b, _ := binary.Append(nil, binary.NativeEndian, u.termiosLocked())
		if request == unix.TCGETS {
			b = b[:unsafe.Offsetof(unix.Termios{}.Ispeed)]
		}
		return put(b)
	case unix.TIOCMGET:
		return put(binary.NativeEndian.AppendUint32(nil, uint32(u.modem)))
	case unix.TIOCMSET:
		u.driveLocked(int(get(0)))
	case unix.TIOCMBIS:
		u.driveLocked(u.modem | int(get(0)))
	case unix.TIOCMBIC:
		u.driveLocked(u.modem &^ int(get(0)))
	case unix.TIOCSBRK:
		u.breaking = true
		u.noteLocked(UARTEvent{Break: true})
	case unix.TIOCCBRK:
		u.breaking = false
	case unix.TCFLSH: // receiveLocked has emptied the PTY, so the flush cannot drop bytes that a drain reported as sent
		return false
	default:
		u.frame = get(unsafe.Offsetof(unix.Termios{}.Cflag)) & frameBits
		return false
	}
	return true
}
