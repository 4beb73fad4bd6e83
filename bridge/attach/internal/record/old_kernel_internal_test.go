package record

import (
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/need"
)

// hideMemfd makes memfd_create fail for the calling goroutine, as it does before Linux 3.17.
func hideMemfd(t *testing.T) {
	t.Helper()
	runtime.LockOSThread() // never unlocked, so that the filter ends with the goroutine

	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_MEMFD_CREATE, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}

	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		t.Fatalf("set no_new_privs: %v", err)
	}
	_, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		need.Skip(t, "needs seccomp filters: "+errno.Error())
	}
}

// Without memfd_create, a record is still stored, in a private file that has no name.
func TestMemoryOnOldKernel(t *testing.T) {
	if unix.Access("/dev/shm", unix.W_OK) != nil {
		need.Skip(t, "needs a writable /dev/shm")
	}
	hideMemfd(t)

	memory, err := NewMemory()
	if err != nil {
		t.Fatalf("NewMemory: got %v, want no error", err)
	}
	defer func() { _ = memory.Close() }()

	if err := (Record{Device: "lock"}).Write(memory); err != nil {
		t.Fatalf("Write: got %v, want no error", err)
	}
	if got, err := Read(memory); err != nil || got.Device != "lock" {
		t.Errorf("Read: got %+v (%v), want the device lock", got, err)
	}

	var info unix.Stat_t
	err = unix.Fstat(int(memory.Fd()), &info)
	if err != nil || info.Nlink != 0 || info.Mode&0o077 != 0 {
		t.Errorf("the file: got %d links and mode %o (%v), want no link, and access only for its owner", info.Nlink, info.Mode, err)
	}
}
