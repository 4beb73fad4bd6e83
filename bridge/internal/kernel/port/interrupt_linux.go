//go:build !portable

package port

import (
	"errors"
	"os"
	"runtime"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// interruptSignal makes a blocking system call return EINTR. It is a real-time signal that
// neither the C libraries (32 to 34) nor Go use. Go's handler for it does nothing.
const interruptSignal = unix.Signal(43)

// errNoInterrupt means that the handler of interruptSignal is not Go's, so it must not be changed.
var errNoInterrupt = errors.New("system calls cannot be interrupted")

// armInterrupt makes interruptSignal end system calls. Go installs every handler with
// SA_RESTART, and then the kernel restarts an interrupted TIOCMIWAIT. So armInterrupt
// removes that flag from the action of our signal, and changes nothing else.
var armInterrupt = sync.OnceValue(func() error {
	// The kernel's struct sigaction consists of handler, flags, restorer and mask (8 bytes), on all
	// architectures except MIPS.
	const flags, size, setSize = 1, 8, 8
	var action [size]uintptr
	sigaction := func(set, old unsafe.Pointer) error {
		_, _, errno := unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(interruptSignal), uintptr(set), uintptr(old), setSize, 0, 0)
		if errno != 0 {
			return errno
		}
		return nil
	}
	if err := sigaction(nil, unsafe.Pointer(&action)); err != nil {
		return err
	}
	const saRestart = 0x10000000
	if action[0] <= 1 || action[flags]&saRestart == 0 { // the handler is SIG_DFL or SIG_IGN, or is not Go's
		return errNoInterrupt
	}
	action[flags] &^= saRestart
	return sigaction(unsafe.Pointer(&action), nil)
})

// interruptible runs a blocking system call on its own thread, and can interrupt it.
type interruptible struct {
	mu      sync.Mutex
	thread  int // ID of the thread that is in the call, or 0
	stopped bool
	ended   chan struct{}
	err     error // the error of the call; valid once ended is closed
}

// interruptEvery is how often stop repeats the signal. A signal that arrives just before the system call
// begins does not interrupt it.
const interruptEvery = time.Millisecond

// startInterruptible runs call repeatedly on its own thread, until call fails or stop is called. When
// interrupted, call must return EINTR.
func startInterruptible(call func() error) (*interruptible, error) {
	if err := armInterrupt(); err != nil {
		return nil, err
	}
	i := &interruptible{ended: make(chan struct{})}
	go func() {
		defer close(i.ended)
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		for i.enter() {
			err := call()
			i.leave()
			if err != nil && !errors.Is(err, unix.EINTR) {
				i.err = err
				return
			}
		}
	}()
	return i, nil
}

func (i *interruptible) enter() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.thread = unix.Gettid()
	return !i.stopped
}

func (i *interruptible) leave() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.thread = 0
}

// stop ends the call and waits for the thread.
func (i *interruptible) stop() {
	i.mu.Lock()
	i.stopped = true
	i.mu.Unlock()
	ticker := time.NewTicker(interruptEvery)
	defer ticker.Stop()
	for {
		i.mu.Lock()
		if i.thread != 0 {
			_ = unix.Tgkill(os.Getpid(), i.thread, interruptSignal)
		}
		i.mu.Unlock()
		select {
		case <-i.ended:
			return
		case <-ticker.C:
		}
	}
}
