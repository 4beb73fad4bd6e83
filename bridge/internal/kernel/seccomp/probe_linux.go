package seccomp

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// probeTimeout is how long the probe's process has to make its call.
const probeTimeout = 10 * time.Second

// probeWord is the memory that the argument of the probe's ioctl points to.
var probeWord [4]byte

// probe forks a process that makes one ioctl, and tries every operation that handling a call requires.
// This test is needed because there is no way to predict what Yama, a security module or a container's
// own filter will allow.
func (l *Listener) probe(request uint32) error {
	root, err := os.Open("/")
	if err != nil {
		return err
	}
	defer root.Close()

	var pid uintptr
	var errno unix.Errno
	l.Do(func() { pid, errno = forkCaller(root.Fd(), uintptr(request)) })
	if errno != 0 {
		return fmt.Errorf("start a process: %w", errno)
	}
	defer func() {
		_ = unix.Kill(int(pid), unix.SIGKILL)
		for err := error(unix.EINTR); err == unix.EINTR; {
			_, err = unix.Wait4(int(pid), nil, unix.WALL, nil)
		}
	}()

	_ = l.file.SetReadDeadline(time.Now().Add(probeTimeout))
	defer func() { _ = l.file.SetReadDeadline(time.Time{}) }()
	call, err := l.Receive()
	if err != nil {
		return fmt.Errorf("a policy prevents intercepting system calls: %w", err)
	}

	want, _ := FileAt("/")
	switch file, err := call.File(); {
	case errors.Is(err, unix.ENOENT), err == nil && file != want:
		return errors.New("/proc does not show the processes of this PID namespace")
	case err != nil:
		return fmt.Errorf("a policy forbids access to the program's open files: %w", err)
	}

	var word [len(probeWord)]byte
	if err = call.Read(word[:]); err == nil {
		err = call.Write(word[:])
	}
	if err != nil {
		return memoryError(err)
	}

	if call.send(response{flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}) == unix.EINVAL {
		return errOldKernel
	}
	return nil
}

func memoryError(err error) error {
	scope, _ := os.ReadFile("/proc/sys/kernel/yama/ptrace_scope")
	switch strings.TrimSpace(string(scope)) {
	case "2":
		return errors.New("kernel.yama.ptrace_scope is 2, so access to the program's memory needs CAP_SYS_PTRACE")
	case "3":
		return errors.New("kernel.yama.ptrace_scope is 3, which forbids access to the program's memory")
	}
	return fmt.Errorf("the kernel or a policy forbids access to the program's memory (process_vm_readv): %w", err)
}

// forkCaller forks a process that makes one ioctl and exits. The child has no Go runtime, so it must not
// handle signals or call anything that may grow the stack. Its exit sends no SIGCHLD.
//
//go:nosplit
//go:norace
func forkCaller(fd, request uintptr) (pid uintptr, errno unix.Errno) {
	all, before := ^uint64(0), uint64(0)
	_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&all)), uintptr(unsafe.Pointer(&before)), 8, 0, 0)
	pid, _, errno = syscall.RawSyscall6(unix.SYS_CLONE, 0, 0, 0, 0, 0, 0)
	if pid == 0 && errno == 0 {
		_, _, _ = syscall.RawSyscall6(unix.SYS_PRCTL, unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0, 0)
		_, _, _ = syscall.RawSyscall6(unix.SYS_IOCTL, fd, request, uintptr(unsafe.Pointer(&probeWord)), 0, 0, 0)
		_, _, _ = syscall.RawSyscall6(unix.SYS_EXIT_GROUP, 0, 0, 0, 0, 0, 0)
	}
	_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&before)), 0, 8, 0, 0)
	return pid, errno
}
