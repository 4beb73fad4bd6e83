package seccomp

import (
	"errors"
	"fmt"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// abi describes a system call ABI: its architecture number in seccomp_data, and its system call number
// for ioctl(2).
type abi struct {
	goarch      string
	arch, ioctl uint32
}

// abis lists the supported ABIs. They are all little-endian, and use the same request numbers and
// structures for terminals.
var abis = []abi{
	{"amd64", unix.AUDIT_ARCH_X86_64, 16},
	{"386", unix.AUDIT_ARCH_I386, 54},
	{"arm64", unix.AUDIT_ARCH_AARCH64, 29},
	{"arm", unix.AUDIT_ARCH_ARM, 54},
}

// ownArch returns the architecture number of this process's ABI, or 0 if that ABI is not supported.
func ownArch() uint32 {
	for _, a := range abis {
		if a.goarch == runtime.GOARCH {
			return a.arch
		}
	}
	return 0
}

// filter returns a BPF program that intercepts ioctls with these request numbers, and allows all other
// system calls. It also intercepts the ioctls of the other ABIs in abis, so that the caller can warn
// about such programs.
func filter(requests []uint32) []unix.SockFilter {
	const (
		number  = uint32(unsafe.Offsetof(data{}.number))
		arch    = uint32(unsafe.Offsetof(data{}.arch))
		request = uint32(unsafe.Offsetof(data{}.args)) + 8 // the low half of the second argument
	)

	var program []unix.SockFilter
	load := func(offset uint32) {
		program = append(program, unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset})
	}
	jump := func(value uint32, equal, other int) { // equal and other are the jump targets, as indexes in program
		next := len(program) + 1
		program = append(program, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: value, Jt: uint8(equal - next), Jf: uint8(other - next)})
	}
	finish := func(action uint32) {
		program = append(program, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: action})
	}

	isIoctl := 1 + 3*len(abis) + 1
	allow := isIoctl + 1 + len(requests)

	load(arch)
	for _, a := range abis {
		jump(a.arch, len(program)+1, len(program)+3)
		load(number)
		jump(a.ioctl, isIoctl, allow)
	}
	finish(unix.SECCOMP_RET_ALLOW)

	load(request)
	for _, r := range requests {
		jump(r, allow+1, len(program)+1)
	}
	finish(unix.SECCOMP_RET_ALLOW)
	finish(unix.SECCOMP_RET_USER_NOTIF)
	return program
}

// install installs the filter on the calling thread, and returns the descriptor of its listener.
// killable is true if non-fatal signals do not interrupt a call once it has been received.
func install(requests []uint32, mayKillable bool) (fd int, killable bool, err error) {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, false, fmt.Errorf("a policy forbids no_new_privs: %w", err)
	}

	code := filter(requests)
	program := unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}
	// Without SPEC_ALLOW, kernels before 5.16 enable a speculation mitigation for sandboxes, which slows
	// the programs down.
	flags := uintptr(unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW)
	set := func(flags uintptr) (int, unix.Errno) {
		fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
		return int(fd), errno
	}

	errno := unix.EINVAL
	if mayKillable {
		fd, errno = set(flags | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV)
		if errno == 0 {
			return fd, true, nil
		}
	}
	if errno == unix.EINVAL {
		fd, errno = set(flags)
	}

	switch errno {
	case 0:
		return fd, false, nil
	case unix.EBUSY:
		return 0, false, ErrNested
	case unix.EINVAL, unix.ENOSYS:
		return 0, false, fmt.Errorf("%w: %w", errOldKernel, errno)
	}
	return 0, false, fmt.Errorf("a policy forbids seccomp filters: %w", errno)
}

// ErrNested means that this process already has a seccomp filter with a listener. Linux allows only one.
var ErrNested = errors.New("another program is already intercepting this program's system calls, and Linux allows only one")

var errOldKernel = errors.New("this kernel lacks seccomp user notification (Linux 5.5 or later)")
