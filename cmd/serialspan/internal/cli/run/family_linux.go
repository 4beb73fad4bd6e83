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

// forwardedSignals are the signals that are forwarded to the program. The others report faults or belong to the
// Go runtime.
var forwardedSignals = []os.Signal{
	unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGABRT, unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM, unix.SIGTERM,
	unix.SIGCONT, unix.SIGTSTP, unix.SIGTTIN, unix.SIGTTOU, unix.SIGWINCH, unix.SIGPWR,
}

// The real-time signals that the C libraries leave to programs.
const firstRealTime, lastRealTime = unix.Signal(35), unix.Signal(64)

// family tracks the program and its descendants. A single goroutine both reaps and signals them, so a signal is
// never sent to an unrelated process that has reused a PID.
type family struct {
	witness  *witness
	signals  chan os.Signal
	children chan os.Signal
	pid      int             // the program's PID; 0 after it has ended
	status   unix.WaitStatus // the program's exit status
	stopping bool            // a stop signal has been forwarded to the program
	stopped  unix.Signal     // the signal that stopped the program, until this process has stopped too; otherwise 0
	resumed  time.Time       // when this process was last continued after such a stop
}

// newFamily starts catching signals. The caller must call release on the result.
func newFamily(w *witness) *family {
	f := &family{witness: w, signals: make(chan os.Signal, 64), children: make(chan os.Signal, 1)}
	signal.Notify(f.children, unix.SIGCHLD)
	signal.Notify(f.signals, forwardedSignals...)
	for s := firstRealTime; s <= lastRealTime; s++ {
		signal.Notify(f.signals, s)
	}
	signal.Notify(make(chan os.Signal, 1), unix.SIGPIPE) // writing a note to a closed pipe must not kill this process, and with it the program
	return f
}

func (f *family) release() {
	signal.Stop(f.signals)
	signal.Stop(f.children)
}

func (f *family) start(path string, arguments, environment []string) (err error) {
	// As a subreaper, this process adopts a daemon whose parent has ended. The Yama security module allows us to
	// read the daemon's memory only while it is our descendant.
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("become a subreaper: %w", err)
	}
	for _, s := range ignored {
		signal.Ignore(s) // the program inherits the ignored state
		if s != unix.SIGPIPE {
			defer signal.Notify(f.signals, s)
		}
	}
	f.pid, err = forkExec(path, arguments, environment)
	return err
}

// wait forwards signals until no child is left.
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

// followStop stops this process after the program has stopped. It must not stop earlier, because the program's
// signal handler may need our responses to restore the terminal. If somebody sends SIGSTOP only to the program,
// this process keeps running, because that sender would not send SIGCONT to us.
func (f *family) followStop() {
	if f.stopped != 0 && (f.stopped != unix.SIGSTOP || f.stopping) {
		raise(f.stopped)
		f.stopped = 0
		f.stopping = false
		f.resumed = time.Now()
	}
}

// lateStopWindow is how long after this process resumes the signal that caused the stop may still reach forward.
const lateStopWindow = 500 * time.Millisecond

// forward sends a signal to the program. After the program has ended, it sends the signal to the daemons that
// the program has left behind.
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
			_ = unix.Kill(pid, s) // the process may have ended, or changed its user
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

// raise sends a signal to this process with the default action in place. It uses raw system calls, because
// package signal cannot restore the default action.
func raise(s unix.Signal) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var byDefault, before [4]uint64 // struct sigaction; SIG_DFL is 0
	_, _, errno := unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(s), uintptr(unsafe.Pointer(&byDefault)), uintptr(unsafe.Pointer(&before)), sigsetSize, 0, 0)
	_ = unix.Tgkill(unix.Getpid(), unix.Gettid(), s)
	if errno == 0 { // this fails for SIGKILL and SIGSTOP, whose action cannot be changed
		_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(s), uintptr(unsafe.Pointer(&before)), 0, sigsetSize, 0, 0)
	}
}
