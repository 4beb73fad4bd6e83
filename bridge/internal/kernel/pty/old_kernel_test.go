package pty_test

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/cpu"
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/need"
	"github.com/serialspan/serialspan/tests/wait"
)

// imitateOldKernel makes TIOCGPTPEER fail for the calling goroutine, as it does before Linux 4.13.
func imitateOldKernel(t *testing.T) {
	t.Helper()
	runtime.LockOSThread() // never unlocked, so that the filter ends with the goroutine

	request := uint32(24) // the offset of args[1] in struct seccomp_data
	if cpu.IsBigEndian {
		request += 4
	}
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_IOCTL, Jf: 3},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: request},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.TIOCGPTPEER, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOTTY)},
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

// Without TIOCGPTPEER, a terminal carries bytes in both directions, and reports each open and close.
func TestOldKernelCarriesBytes(t *testing.T) {
	imitateOldKernel(t)
	r := open(t, pty.Config{})

	for range 2 {
		program := r.openApp()
		write(t, program, []byte("request"))
		r.wantBytes([]byte("request"))
		write(t, r.pty, []byte("response"))
		wantRead(t, program, "response")
		_ = program.Close()
		r.want(pty.Closed)
	}

	bare, err := pty.OpenBare(pty.BareConfig{Line: line.Default()})
	if err != nil {
		t.Fatalf("OpenBare: got %v, want no error", err)
	}
	_ = bare.Close()
}

// mountUntilCleanup mounts a file system for the rest of the test.
func mountUntilCleanup(t *testing.T, source, target, kind string) {
	t.Helper()
	if err := unix.Mount(source, target, kind, 0, ""); err != nil {
		t.Fatalf("mount %s at %s: %v", source, target, err)
	}
	t.Cleanup(func() { _ = unix.Unmount(target, unix.MNT_DETACH) })
}

// mountUnrelatedTerminals mounts a new devpts at dir, and creates terminals 0 to 3 there. The test fails if one
// of them is opened: its master then reports a hang-up after the close.
func mountUnrelatedTerminals(t *testing.T, dir string) {
	t.Helper()
	mountUntilCleanup(t, "devpts", dir, "devpts")

	for number := range 4 {
		master := int(app(t, filepath.Join(dir, "ptmx")).Fd())
		if err := unix.IoctlSetPointerInt(master, unix.TIOCSPTLCK, 0); err != nil {
			t.Fatalf("unlock terminal %d: %v", number, err)
		}
		t.Cleanup(func() {
			state := []unix.PollFd{{Fd: int32(master)}}
			_, _ = unix.Poll(state, 0) // can be interrupted only if there is no event
			if state[0].Revents != 0 {
				t.Errorf("unrelated terminal %d: got poll events %#x, want none, because nobody may open it", number, state[0].Revents)
			}
		})
	}
}

// The ptmx creates terminals in one devpts, but their paths lead to a second one that has the same numbers.
// Open must fail without opening those, whether the ptmx is inside its devpts or next to it.
func TestOldKernelOpensNoUnrelatedTerminal(t *testing.T) {
	for name, ptmx := range map[string]string{"inside": "pts/ptmx", "next to it": "ptmx"} {
		t.Run(name, func(t *testing.T) {
			need.SysAdmin(t)
			dev, unrelated, mixed := t.TempDir(), t.TempDir(), t.TempDir()
			mountUntilCleanup(t, "tmpfs", dev, "tmpfs")
			err := errors.Join(
				os.Mkdir(dev+"/pts", 0o755),
				unix.Mknod(dev+"/ptmx", unix.S_IFCHR|0o600, int(unix.Mkdev(5, 2))),
				os.Symlink(filepath.Join(dev, ptmx), mixed+"/ptmx"),
				os.Symlink(unrelated+"/0", mixed+"/0"),
				os.Symlink(unrelated+"/1", mixed+"/1"),
			)
			if err != nil {
				t.Fatalf("create the nodes: %v", err)
			}
			mountUntilCleanup(t, "devpts", dev+"/pts", "devpts")
			mountUnrelatedTerminals(t, unrelated)
			imitateOldKernel(t)

			p, err := pty.Open(pty.Config{Link: pty.Link{Devpts: mixed}})
			if err == nil {
				_ = p.Close()
			}
			if !errors.Is(err, pty.ErrOtherDevpts) {
				t.Errorf("Open: got %v, want %v", err, pty.ErrOtherDevpts)
			}
		})
	}
}

// A second devpts is mounted over that of a terminal in use. Neither the cleanup after the program's close nor
// Adopt may open the terminal that now has the path.
func TestOldKernelAfterDevptsIsCovered(t *testing.T) {
	need.SysAdmin(t)
	config := pty.Config{Link: pty.Link{Devpts: t.TempDir()}}
	mountUntilCleanup(t, "devpts", config.Link.Devpts, "devpts")
	imitateOldKernel(t)
	r := open(t, config)
	program := r.openApp()

	mountUnrelatedTerminals(t, config.Link.Devpts)
	_ = program.Close()
	if result := wait.Receive(t, "a result of Read", r.c); !errors.Is(result.err, pty.ErrOtherDevpts) {
		t.Errorf("Read after the close: got %+v, want %v", result, pty.ErrOtherDevpts)
	}

	if _, err := pty.Adopt(config, dupMaster(t, r.pty), nil); !errors.Is(err, pty.ErrOtherDevpts) {
		t.Errorf("Adopt: got %v, want %v", err, pty.ErrOtherDevpts)
	}
}
