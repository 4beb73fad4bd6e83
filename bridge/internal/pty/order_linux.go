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
	slave     heldSlave
	openSlave func(master int) (int, error)
	doubt     atomic.Pointer[error] // see PTY.OrderDoubt

	recorder *recorder // nil: no app has the terminal open, or see lacking
	lacking  error     // why there is no recorder
	refused  error     // of the last open of the slave; a close that inotify reports late does not end it
	closes   uint64    // of slave, before the last take
	unseen   bool      // the last bytes came without a callWrite, as those written to /dev/tty do
	since    history
}

// history is what has happened since the master was last empty.
type history struct {
	calls      calls
	hasBytes   bool // bytes waited while the settings were still those that Read knows
	flushed    bool // the kernel has reported a flush
	missesSets bool // the slave was not open all the time
}

// begin starts to record. first is assumed for calls that wait already.
func (o *order) begin(master int, path string, first call) {
	o.doubt.Store(nil)
	o.refused = nil
	_, o.closes = o.slave.state()
	if o.recorder, o.lacking = newRecorder(master, path); o.recorder != nil {
		o.take(master) // a new entry is listed without a call
	}
	o.unseen, o.since = false, history{hasBytes: first == callWrite}
	o.since.calls[first] = 1
}

func (o *order) end() {
	o.slave.release()
	if o.recorder != nil {
		o.recorder.close()
		o.recorder = nil
	}
}

// take adds the recorder's calls to the history, and gets the slave if that is safe.
func (o *order) take(master int) {
	before := o.closes
	_, o.closes = o.slave.state()
	taken := o.recorder.take()
	o.since.calls.add(taken)
	if isHeld, _ := o.slave.state(); isHeld {
		return
	}
	o.since.missesSets = true
	isNew := o.slave.hold(taken[callWrite] != 0, before, func() (int, error) {
		slave, err := o.openSlave(master)
		if err == nil {
			if err = o.recorder.add(slave, unix.EPOLLWRNORM, callSet); err != nil {
				_ = unix.Close(slave)
			}
		}
		o.refused = err
		return slave, err
	})
	if isNew {
		taken = o.recorder.take()
		taken[callSet] = 0 // a new entry is listed without a call
		o.since.calls.add(taken)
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
			o.closes, o.unseen, o.since = closes, false, history{}
			return true
		}
		o.since.calls.add(calls{callWrite: 1})
	}
	o.take(master)
	ready := pollNow(master)
	switch {
	case o.since.calls[callWrite] != 0:
		o.unseen = false
	case ready&unix.POLLIN != 0 || o.since.hasBytes || o.unseen:
	case o.recorder.awaitWrite(master, writeEndTimeout):
		// The app was interrupted within its write. That callWrite must not count for later bytes.
		o.take(master)
		ready = pollNow(master)
	default:
		o.unseen = true
	}
	o.since = history{hasBytes: ready&unix.POLLIN != 0}
	return ready == 0
}

// settle forgets the calls that Read has dealt with. known are the modes that it has read last.
func (o *order) settle(master int, known *unix.Termios) {
	if o.recorder == nil {
		o.since = history{}
		return
	}
	o.take(master)
	if ready := pollNow(master); ready&unix.POLLIN == 0 {
		o.since = history{}
	} else if ready&unix.POLLPRI == 0 {
		if modes, err := unix.IoctlGetTermios(master, unix.TCGETS2); err == nil && *modes == *known {
			o.since = history{hasBytes: true}
		}
	}
}

// cameFirst returns callSet or callWrite for the settings that Read has just found, or callNone if that
// is not known. doubt is why it is not known, if the operator should learn that.
func (o *order) cameFirst(master int) (first call, doubt error) {
	if o.recorder == nil {
		return callNone, o.lacking
	}
	o.take(master)
	switch h, c := o.since, o.since.calls; {
	case h.hasBytes:
		return callWrite, nil
	case c[callWrite] == 0 && o.unseen:
		return callNone, nil
	case c[callWrite] == 0, c.precedesWrite(callSet):
		return callSet, nil
	case !h.missesSets && c[callSet] != 0, c[callReport] > c[callWrite]:
		return callWrite, nil
	case !h.missesSets: // the app is in a later write, so epoll has left callSet out; or settle has taken it
		return callSet, nil
	case c[callReport] != 0 && !h.flushed:
		return callSet, nil
	}
	if o.refused != nil {
		doubt = fmt.Errorf("%w, for example because a program sets TIOCEXCL; turn that off in the program, or use --usb or serialspan run", o.refused)
	}
	return callNone, doubt
}

// OrderDoubt returns an error if Read had to guess whether bytes were written before a change of the line
// settings, since the last Opened. The error says why, and what to do. It is safe for concurrent use.
func (p *PTY) OrderDoubt() error {
	if doubt := p.order.doubt.Load(); doubt != nil {
		return *doubt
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
