package seccomp

import (
	"bytes"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Ioctl holds the arguments of ioctl(2).
type Ioctl struct {
	FD       int32
	Request  uint32
	Argument uintptr // a number, or an address in the program's memory
}

// Call is an intercepted ioctl. The program's thread is blocked until the call gets a response.
type Call struct {
	Ioctl
	Thread    int
	IsForeign bool // the program uses a different ABI than this process

	listener *Listener
	id       uint64
}

// File identifies a file.
type File struct {
	major, minor uint32
	inode        uint64
	isDevTTY     bool
}

// IsDevTTY reports whether the file is /dev/tty, which stands for the controlling terminal.
func (f File) IsDevTTY() bool { return f.isDevTTY }

// FileAt returns the identity of the file at path.
func FileAt(path string) (File, error) {
	var s unix.Statx_t
	// AT_STATX_DONT_SYNC keeps a network file system from blocking the call.
	err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_INO|unix.STATX_TYPE, &s)
	isDevTTY := s.Mode&unix.S_IFMT == unix.S_IFCHR && s.Rdev_major == 5 && s.Rdev_minor == 0 // the device numbers are from tty(4)
	return File{s.Dev_major, s.Dev_minor, s.Ino, isDevTTY}, err
}

// File returns the identity of the file that the call's descriptor refers to.
func (c *Call) File() (File, error) { return FileAt(fmt.Sprintf("/proc/%d/fd/%d", c.Thread, c.FD)) }

// Read fills b from the program's memory at the address in Argument. It fails with EFAULT if the address
// is invalid.
func (c *Call) Read(b []byte) error { return c.transfer(unix.ProcessVMReadv, b) }

// Write copies b to the program's memory at the address in Argument. It fails with EINTR if the program
// is no longer waiting, and with EFAULT if the address is invalid.
func (c *Call) Write(b []byte) error {
	if !c.isWaiting() {
		return unix.EINTR
	}
	return c.transfer(unix.ProcessVMWritev, b)
}

func (c *Call) transfer(move func(int, []unix.Iovec, []unix.RemoteIovec, uint) (int, error), b []byte) error {
	local := unix.Iovec{Base: &b[0]}
	local.SetLen(len(b))
	n, err := move(c.Thread, []unix.Iovec{local}, []unix.RemoteIovec{{Base: c.Argument, Len: len(b)}}, 0)
	if err == nil && n < len(b) {
		return unix.EFAULT
	}
	return err
}

// Respond ends the call with an error, or with success if errno is 0. It reports whether the
// program was still waiting.
func (c *Call) Respond(errno unix.Errno) bool { return c.send(response{errno: -int32(errno)}) == 0 }

// Continue lets the kernel execute the call normally.
func (c *Call) Continue() { c.send(response{flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}) }

func (c *Call) send(r response) unix.Errno {
	r.id = c.id
	return c.listener.control(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&r))
}

func (c *Call) isWaiting() bool {
	id := c.id
	return c.listener.control(unix.SECCOMP_IOCTL_NOTIF_ID_VALID, unsafe.Pointer(&id)) != unix.ENOENT
}

// restart is the kernel's ERESTARTSYS. When it delivers the signal, the kernel either turns this error
// into EINTR or repeats the call, depending on SA_RESTART.
const restart = unix.Errno(512)

// Yield interrupts the call if a signal is pending for the program, as a driver would. It reports
// whether the call has ended, for that or any other reason.
func (c *Call) Yield() bool {
	if c.listener.killable && c.isSignalled() {
		c.Respond(restart)
		return true
	}
	return !c.isWaiting()
}

// isSignalled reports whether a signal has woken the thread. The thread waits for the response in state
// S, and continues to wait in state D after a signal (seccomp_do_user_notification). The sets of pending
// signals cannot be used instead, because they do not show which thread the kernel has chosen.
func (c *Call) isSignalled() bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/stat", c.Thread))
	return bytes.HasPrefix(stat[bytes.LastIndexByte(stat, ')')+1:], []byte(" D"))
}
