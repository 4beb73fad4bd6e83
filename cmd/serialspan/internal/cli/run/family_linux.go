//go:build !portable

package run

import (
	"bytes"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// forwardedSignals are the signals that the program gets. The others report faults or belong to the Go runtime.
var forwardedSignals = []os.Signal{
	unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGABRT, unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM, unix.SIGTERM,
	unix.SIGCONT, unix.SIGTSTP, unix.SIGTTIN, unix.SIGTTOU, unix.SIGWINCH, unix.SIGPWR,
}

// The real-time signals that the C libraries leave to programs.
const firstRealTime, lastRealTime = unix.Signal(35), unix.Signal(64)

// family is the program with its descendants. One goroutine both reaps and signals them, so no
// signal reaches a process that has inherited a PID.
type family struct {
	witness  *witness
	signals  chan os.Signal
	children chan os.Signal
	pid      int             // of the program; 0: it has ended
	status   unix.WaitStatus // with which it has ended
	stopping bool            // it was told to stop
	stopped  unix.Signal     // that has stopped it, until we have stopped too; 0: none
	resumed  time.Time       // when this process was last continued after such a stop
}

// newFamily begins to collect signals. The caller must release the result.
func newFamily(w *witness) *family {
	f := &family{witness: w, signals: make(chan os.Signal, 64), children: make(chan os.Signal, 1)}
	signal.Notify(f.children, unix.SIGCHLD)
	signal.Notify(f.signals, forwardedSignals...)
	for s := firstRealTime; s <= lastRealTime; s++ {
		signal.Notify(f.signals, s)
	}
	signal.Notify(make(chan os.Signal, 1), unix.SIGPIPE) // a note into a closed pipe must not end the program
	return f
}

func (f *family) release() {
	signal.Stop(f.signals)
	signal.Stop(f.children)
}

func (f *family) start(path string, arguments, environment []string) (err error) {
	// A daemon becomes our child when its parent ends. Under Yama only then may we read its memory.
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("become a subreaper: %w", err)
	}
	for _, s := range ignored {
		signal.Ignore(s) // the program inherits this
		if s != unix.SIGPIPE {
			defer signal.Notify(f.signals, s)
		}
	}
	f.pid, err = forkExec(path, arguments, environment)
	return err
}

// wait passes signals on until no child is left.
func (f *family) wait() {
	for f.reap() {
		f.followStop()
		select {
		case <-f.children:
		case s := <-f.signals:
			if f.reap() { // the program may just have ended
				f.forward(s.(unix.Signal))
			}
		}
	}
}

// reap collects the children that have ended, and reports whether any is left.
func (f *family) reap() bool {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WNOHANG|unix.WUNTRACED|unix.WCONTINUED, nil)
		switch {
		case err == unix.EINTR:
		case err != nil:
			return false
		case pid == 0:
			return true
		case pid != f.pid:
		case status.Stopped():
			f.stopped = status.StopSignal()
		case status.Continued():
			f.stopped = 0
		default:
			f.pid = 0
			f.status = status
			f.stopped = 0
		}
	}
}

// followStop stops this process after the program, and not before: the program's handler may need
// our answers to restore the terminal. Who sends SIGSTOP to the program alone would not continue us.
func (f *family) followStop() {
	if f.stopped != 0 && (f.stopped != unix.SIGSTOP || f.stopping) {
		raise(f.stopped)
		f.stopped = 0
		f.stopping = false
		f.resumed = time.Now()
	}
}

// lateStopWindow is how long after the end of a stop the signal that began it may still reach pass.
const lateStopWindow = 500 * time.Millisecond

// forward sends a signal to the program, or after its end to the daemons that it has left.
func (f *family) forward(s unix.Signal) {
	byTerminal := f.witness.sawTerminal(s)
	switch s {
	case unix.SIGTSTP, unix.SIGTTIN, unix.SIGTTOU:
		isLate := !byTerminal && time.Since(f.resumed) < lateStopWindow
		if f.pid == 0 || isLate {
			return // a daemon is not under job control, and a late signal must not stop the program again
		}
		f.stopping = true
	case unix.SIGCONT:
		f.stopping = false
	}
	receivers := []int{f.pid}
	if f.pid == 0 {
		receivers = children()
	}
	for _, pid := range receivers {
		group, _ := unix.Getpgid(pid)
		if pid != f.witness.pid && !(byTerminal && group == unix.Getpgrp()) {
			_ = unix.Kill(pid, s) // it may have ended, or changed its user
		}
	}
}

// children returns the PIDs of this process's children.
func children() (pids []int) {
	entries, _ := os.ReadDir("/proc")
	self := strconv.Itoa(os.Getpid())
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + e.Name() + "/stat")
		if fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]); len(fields) > 1 && string(fields[1]) == self {
			pids = append(pids, pid)
		}
	}
	return pids
}

// sigsetSize is the size of the kernel's sigset_t.
const sigsetSize = 8

// raise makes a signal take its default action on this process. Package signal cannot restore that.
func raise(s unix.Signal) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var byDefault, before [4]uint64 // struct sigaction; SIG_DFL is 0
	_, _, errno := unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(s), uintptr(unsafe.Pointer(&byDefault)), uintptr(unsafe.Pointer(&before)), sigsetSize, 0, 0)
	_ = unix.Tgkill(unix.Getpid(), unix.Gettid(), s)
	if errno == 0 { // SIGKILL and SIGSTOP have no other action
		_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(s), uintptr(unsafe.Pointer(&before)), 0, sigsetSize, 0, 0)
	}
}
