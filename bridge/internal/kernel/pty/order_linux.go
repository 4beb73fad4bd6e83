package pty

import (
	"fmt"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/problem"
)

// writeEndTimeout is how long Read waits for a program's write call to finish, after it has already
// received bytes from that call.
const writeEndTimeout = 5 * time.Millisecond

// lingerTime is how long the recorder outlasts a close. The next program's first calls may come before Read has seen
// its open.
const lingerTime = 250 * time.Millisecond

// order determines whether the bytes queued in the master were written before or after a change of
// settings; see "Order" in the package comment. Read calls its methods inside PTY.control.
type order struct {
	slave heldSlave
	watch *watch
	// guessReason says why Read had to guess the order. PTY.OrderProblem returns it.
	guessReason atomic.Pointer[error]

	// recorder is nil if it could not be created, and from lingerEnd until the next open.
	recorder  *recorder
	lingerEnd time.Time
	// recorderErr says why the recorder could not be created.
	recorderErr error
	// closes is the slave's count of closes, as read just before the recorder was last queried.
	closes uint64
	// writesUnrecorded is true if the last bytes arrived without a callWrite. That happens when a
	// program writes through /dev/tty.
	writesUnrecorded bool
	since            history
}

// history describes what has happened since the master was last empty.
type history struct {
	calls calls
	// hasOlderBytes is true if bytes were already queued while the settings that Read last saw were
	// still in force.
	hasOlderBytes bool
	flushed       bool // the kernel has reported a flush
	// mayMissSets is true if the slave was not held open all the time, so a callSet may be missing from calls.
	mayMissSets bool
}

// begin starts recording, unless the recorder has outlasted the previous program. With a new recorder, the order of
// earlier calls is unknown, so begin assumes that a call of kind first was the earliest.
func (o *order) begin(master int, path string, first call) {
	o.guessReason.Store(nil)
	o.writesUnrecorded = false
	if o.recorder == nil {
		_, o.closes = o.slave.state()
		o.recorder, o.recorderErr = newRecorder(master, path)
		if o.recorder != nil {
			o.recorder.collect() // discard the initial readiness of the new epoll entries, which is not a call
		}
		o.since = history{hasOlderBytes: first == callWrite}
		o.since.calls[first] = 1
	}

	o.slave.begin(master, o.recorder)
	o.watch.settleNow()
}

// linger handles the last close. The recorder stays for lingerTime, if the kernel reports each tcsetattr and no other
// terminal needs it.
func (o *order) linger(master int, known *unix.Termios) {
	o.slave.end()
	if known.Lflag&unix.EXTPROC == 0 || instances.isScarce() {
		o.end()
	}
	o.writesUnrecorded = false
	o.lingerEnd = time.Now().Add(lingerTime)
	o.forgetHandled(master, known)
}

// expire ends the recorder of a closed terminal at lingerEnd. Until then, it returns a channel that signals that time.
func (o *order) expire() <-chan time.Time {
	if left := time.Until(o.lingerEnd); o.recorder != nil && left > 0 {
		return time.After(left)
	}
	o.end()
	return nil
}

func (o *order) end() {
	o.slave.end()
	if o.recorder != nil {
		o.recorder.close()
		o.recorder = nil
	}
}

// collect adds the newly recorded calls to the history. It also opens the slave if a write has made that safe; see
// heldSlave.
func (o *order) collect() {
	before := o.closes
	var isHeld bool
	isHeld, o.closes = o.slave.state()
	if !o.addRecorded(isHeld) || isHeld || !o.slave.noteWrite(before) {
		return
	}

	o.watch.settleNow()
	o.addRecorded(false)
}

// addRecorded adds the recorder's calls to the history, and reports whether they include a write.
func (o *order) addRecorded(isHeld bool) bool {
	collected, missedSets := o.recorder.collect()
	o.since.calls.add(collected)
	o.since.mayMissSets = o.since.mayMissSets || missedSets || !isHeld
	return collected[callWrite] != 0
}

// afterBytes clears the history after Read has received bytes. It returns true if it found that the
// master has nothing more to read: no bytes, no report and no hang-up.
func (o *order) afterBytes(master int) (isDrained bool) {
	if o.recorder == nil {
		return false
	}

	if isHeld, closes := o.slave.state(); isHeld && o.recorder.forgetOnlyWrites() { // the usual case, which saves one system call
		o.closes = closes
		o.writesUnrecorded = false
		o.since = history{}
		return true
	}

	o.collect()
	ready := pollNow(master)
	switch {
	case o.since.calls[callWrite] != 0:
		o.writesUnrecorded = false
	case ready&unix.POLLIN != 0 || o.since.hasOlderBytes || o.writesUnrecorded:
	case o.recorder.awaitWrite(master, writeEndTimeout):
		// The program was preempted inside its write call. Consume that callWrite now, so that it is not
		// attributed to later bytes.
		o.collect()
		ready = pollNow(master)
	default:
		o.writesUnrecorded = true
	}

	o.since = history{hasOlderBytes: ready&unix.POLLIN != 0}
	return ready == 0
}

// forgetHandled removes the calls that Read has already handled from the history. known holds the modes
// that Read saw last.
func (o *order) forgetHandled(master int, known *unix.Termios) {
	if o.recorder == nil {
		o.since = history{}
		return
	}
	o.collect()
	if ready := pollNow(master); ready&unix.POLLIN == 0 {
		o.since = history{}
	} else if ready&unix.POLLPRI == 0 {
		if modes, err := unix.IoctlGetTermios(master, unix.TCGETS2); err == nil && *modes == *known {
			o.since = history{hasOlderBytes: true}
		}
	}
}

// cameFirst reports which came first: the change of settings that Read has just found (callSet), or the
// queued bytes (callWrite). It returns callNone if the order is unknown. In that case, a non-nil reason
// explains the cause to the operator.
func (o *order) cameFirst() (first call, reason error) {
	if o.recorder == nil {
		return callNone, o.recorderErr
	}

	o.collect()
	switch h, c := o.since, o.since.calls; {
	case h.hasOlderBytes:
		return callWrite, nil
	case c[callWrite] == 0 && o.writesUnrecorded:
		return callNone, nil
	case c[callWrite] == 0, c.precedesWrite(callSet):
		return callSet, nil
	case !h.mayMissSets && c[callSet] != 0, c[callReport] > c[callWrite]:
		return callWrite, nil
	// No callSet was recorded although the slave was open. Either the program is blocked in a later
	// write, so epoll omitted the entry, or forgetHandled has already consumed it.
	case !h.mayMissSets:
		return callSet, nil
	case c[callReport] != 0 && !h.flushed:
		return callSet, nil
	}

	if err := o.slave.openErr(); err != nil {
		reason = problem.Advise(fmt.Errorf("%w, for example because a program sets TIOCEXCL", err),
			"turn that off in the program, or use --usb or serialspan run")
	}
	return callNone, reason
}

// wroteBeforeReport reports whether the first of the queued bytes are known to be older than the report that Read has
// just found.
func (o *order) wroteBeforeReport() bool {
	if o.recorder == nil {
		return false
	}
	o.collect()
	c := o.since.calls
	return o.since.hasOlderBytes || (c[callWrite] != 0 && c[callReport] > c[callWrite])
}

// OrderProblem returns an error if, since the last Opened, Read had to guess whether bytes were written
// before or after a change of the line settings. The error gives the cause and what to do. OrderProblem
// is safe for concurrent use.
func (p *PTY) OrderProblem() error {
	if reason := p.order.guessReason.Load(); reason != nil {
		return *reason
	}
	return nil
}

// pollNow returns the poll(2) events of the descriptor without waiting. It uses a raw system call. If
// the call fails, it returns POLLIN, as if bytes were queued.
func pollNow(master int) int16 {
	fds := [1]unix.PollFd{{Fd: int32(master), Events: unix.POLLIN | unix.POLLPRI}}
	if countReady(fds[:]) < 0 {
		return unix.POLLIN
	}
	return fds[0].Revents
}

// countReady polls fds without waiting, and returns how many are ready. It returns -1 on failure.
func countReady(fds []unix.PollFd) int {
	for {
		var now unix.Timespec
		n, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&fds[0])), uintptr(len(fds)), uintptr(unsafe.Pointer(&now)), 0, 0, 0)
		if errno != unix.EINTR {
			return int(n)
		}
	}
}
