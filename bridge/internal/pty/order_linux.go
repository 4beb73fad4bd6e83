package pty

import (
	"fmt"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// writeEndTimeout is how long Read waits for the end of a write whose bytes it has already.
const writeEndTimeout = 5 * time.Millisecond

// order finds out whether the bytes that wait in the master were written before a change of settings or
// after it; see "Order" in the package comment. Read calls its methods, inside PTY.control.
type order struct {
	slave       heldSlave
	openSlave   func(master int) (int, error)
	guessReason atomic.Pointer[error] // see PTY.OrderDoubt

	recorder         *recorder // nil: no app has the terminal open, or see lacking
	recorderErr      error     // why there is no recorder
	slaveErr         error     // of the last open of the slave; a close that inotify reports late does not end it
	closes           uint64    // of slave, before the last take
	writesUnrecorded bool      // the last bytes came without a callWrite, as those written to /dev/tty do
	since            history
}

// history is what has happened since the master was last empty.
type history struct {
	calls         calls
	hasOlderBytes bool // bytes waited while the settings were still those that Read knows
	flushed       bool // the kernel has reported a flush
	mayMissSets   bool // the slave was not open all the time
}

// begin starts to record. first is assumed for calls that wait already.
func (o *order) begin(master int, path string, first call) {
	o.guessReason.Store(nil)
	o.slaveErr = nil
	_, o.closes = o.slave.state()
	o.recorder, o.recorderErr = newRecorder(master, path)
	if o.recorder != nil {
		o.collect(master) // a new entry is listed without a call
	}
	o.writesUnrecorded = false
	o.since = history{hasOlderBytes: first == callWrite}
	o.since.calls[first] = 1
}

func (o *order) end() {
	o.slave.release()
	if o.recorder != nil {
		o.recorder.close()
		o.recorder = nil
	}
}

// collect adds the recorder's calls to the history, and gets the slave if that is safe.
func (o *order) collect(master int) {
	before := o.closes
	_, o.closes = o.slave.state()
	collected := o.recorder.collect()
	o.since.calls.add(collected)
	if isHeld, _ := o.slave.state(); isHeld {
		return
	}
	o.since.mayMissSets = true
	isOpened := o.slave.openIfSafe(collected[callWrite] != 0, before, func() (int, error) {
		slave, err := o.openSlave(master)
		if err == nil {
			if err = o.recorder.add(slave, unix.EPOLLWRNORM, callSet); err != nil {
				_ = unix.Close(slave)
			}
		}
		o.slaveErr = err
		return slave, err
	})
	if isOpened {
		collected = o.recorder.collect()
		collected[callSet] = 0 // a new entry is listed without a call
		o.since.calls.add(collected)
	}
}

// afterBytes forgets the calls whose bytes Read has just taken. It reports whether it has seen that the
// master has nothing more to read: no bytes, no report and no hang-up.
func (o *order) afterBytes(master int) (isDrained bool) {
	if o.recorder == nil {
		return false
	}
	if isHeld, closes := o.slave.state(); isHeld && o.recorder.forgetWrites() {
		if o.recorder.isQuiet(master) { // the usual case, with one system call less
			o.closes = closes
			o.writesUnrecorded = false
			o.since = history{}
			return true
		}
		o.since.calls.add(calls{callWrite: 1})
	}
	o.collect(master)
	ready := pollNow(master)
	switch {
	case o.since.calls[callWrite] != 0:
		o.writesUnrecorded = false
	case ready&unix.POLLIN != 0 || o.since.hasOlderBytes || o.writesUnrecorded:
	case o.recorder.awaitWrite(master, writeEndTimeout):
		// The app was interrupted within its write. That callWrite must not count for later bytes.
		o.collect(master)
		ready = pollNow(master)
	default:
		o.writesUnrecorded = true
	}
	o.since = history{hasOlderBytes: ready&unix.POLLIN != 0}
	return ready == 0
}

// forgetHandled forgets the calls that Read has dealt with. known are the modes that it has read last.
func (o *order) forgetHandled(master int, known *unix.Termios) {
	if o.recorder == nil {
		o.since = history{}
		return
	}
	o.collect(master)
	if ready := pollNow(master); ready&unix.POLLIN == 0 {
		o.since = history{}
	} else if ready&unix.POLLPRI == 0 {
		if modes, err := unix.IoctlGetTermios(master, unix.TCGETS2); err == nil && *modes == *known {
			o.since = history{hasOlderBytes: true}
		}
	}
}

// cameFirst returns callSet or callWrite for the settings that Read has just found, or callNone if that
// is not known. doubt is why it is not known, if the operator should learn that.
func (o *order) cameFirst(master int) (first call, reason error) {
	if o.recorder == nil {
		return callNone, o.recorderErr
	}
	o.collect(master)
	switch h, c := o.since, o.since.calls; {
	case h.hasOlderBytes:
		return callWrite, nil
	case c[callWrite] == 0 && o.writesUnrecorded:
		return callNone, nil
	case c[callWrite] == 0, c.precedesWrite(callSet):
		return callSet, nil
	case !h.mayMissSets && c[callSet] != 0, c[callReport] > c[callWrite]:
		return callWrite, nil
	case !h.mayMissSets: // the app is in a later write, so epoll has left callSet out; or settle has taken it
		return callSet, nil
	case c[callReport] != 0 && !h.flushed:
		return callSet, nil
	}
	if o.slaveErr != nil {
		reason = fmt.Errorf("%w, for example because a program sets TIOCEXCL; turn that off in the program, or use --usb or serialspan run", o.slaveErr)
	}
	return callNone, reason
}

// OrderProblem returns an error if Read had to guess whether bytes were written before a change of the line
// settings, since the last Opened. The error says why, and what to do. It is safe for concurrent use.
func (p *PTY) OrderProblem() error {
	if reason := p.order.guessReason.Load(); reason != nil {
		return *reason
	}
	return nil
}

// pollNow is poll by a raw system call. If it fails, it says that bytes wait.
func pollNow(master int) int16 {
	fds := [1]unix.PollFd{{Fd: int32(master), Events: unix.POLLIN | unix.POLLPRI}}
	if countReady(fds[:]) < 0 {
		return unix.POLLIN
	}
	return fds[0].Revents
}

// countReady polls without waiting. It returns -1 if that fails.
func countReady(fds []unix.PollFd) int {
	for {
		var now unix.Timespec
		n, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&fds[0])), uintptr(len(fds)), uintptr(unsafe.Pointer(&now)), 0, 0, 0)
		if errno != unix.EINTR {
			return int(n)
		}
	}
}
