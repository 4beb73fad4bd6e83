package pty

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/kernellimit"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// call is a kind of system call that a program makes on the terminal.
type call int32

const (
	callNone   call = iota
	callWrite       // write(2)
	callSet         // tcsetattr; recorded only while the package holds the slave open
	callReport      // a call that causes a status report: tcflush, or tcsetattr with EXTPROC
	callKinds
)

// calls records the order in which each kind of call first occurred. A lower number means an earlier
// call, and 0 means that no call of this kind has occurred.
type calls [callKinds]int

// add merges in calls that occurred after those in c. A kind that is already in c keeps its position.
func (c *calls) add(later calls) {
	last := slices.Max(c[:])
	for kind, at := range later {
		if at != 0 && c[kind] == 0 {
			c[kind] = last + at
		}
	}
}

// precedesWrite reports whether a call of this kind has occurred, and no write came before it.
func (c calls) precedesWrite(kind call) bool {
	return c[kind] != 0 && (c[callWrite] == 0 || c[kind] < c[callWrite])
}

// maxRecorders limits the number of inotify instances that recorders use. It is a quarter of Linux's
// default limit per user, because root's other services need instances too.
const maxRecorders = 32

var errNoRecorder = problem.Advise(fmt.Errorf("more than %d PTYs are open at once", maxRecorders), "use --usb or serialspan run for its program")

// recorder records the order of the calls that programs make on one terminal. It uses an epoll instance
// with one entry for each kind of call. The kernel wakes that entry before the call returns, and epoll
// lists ready entries in the order of their wake-ups. No goroutine blocks on the instance. The entries
// are:
//
//	callWrite   an inotify instance with IN_MODIFY for the slave
//	callSet     the slave, with EPOLLWRNORM
//	callReport  the master, with EPOLLWRNORM
//
// When bytes or buffer space become available, the kernel's wake-up carries an event mask, and that mask
// is never EPOLLWRNORM. So only wake-ups without a mask put the last two entries on the ready list.
// epoll omits such an entry if its descriptor has no room for writing at that moment.
//
// The last close of the slave wakes the master without a mask too; see closeUnrecorded. A recorder is safe for concurrent use.
type recorder struct {
	epoll, inotify, watch, master int

	mu        sync.Mutex
	collected calls // read from epoll, but not yet returned by collect
	// missedSets is true if a program had written when the slave was added, so an earlier callSet may be missing.
	missedSets bool
	// writes is the read buffer of forgetWrites. It can be small, because inotify merges equal events.
	writes [8 * unix.SizeofInotifyEvent]byte
}

// instances is the pool of inotify instances for recorders. They are reused, because closing an instance
// takes milliseconds.
var instances instancePool

type instancePool struct {
	mu     sync.Mutex
	inUse  int
	unused []int
}

func (p *instancePool) get() (fd int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch last := len(p.unused) - 1; {
	case last >= 0:
		fd = p.unused[last]
		p.unused = p.unused[:last]
	case p.inUse >= maxRecorders:
		return -1, errNoRecorder
	default:
		if fd, err = unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK); err != nil {
			return -1, problem.Advise(fmt.Errorf("create an inotify instance: %w", err), "raise sysctl fs.inotify.max_user_instances")
		}
	}
	p.inUse++
	return fd, nil
}

func (p *instancePool) put(fd int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inUse--
	p.unused = append(p.unused, fd)
}

// isScarce reports whether more than half of the instances are in use.
func (p *instancePool) isScarce() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.inUse > maxRecorders/2
}

func (p *instancePool) closeUnused() {
	p.mu.Lock()
	unused := p.unused
	p.unused = nil
	p.mu.Unlock()
	for _, fd := range unused {
		_ = unix.Close(fd)
	}
}

// newRecorder starts recording the calls on a terminal. Its errors include advice for the operator.
func newRecorder(master int, path string) (*recorder, error) {
	inotify, err := instances.get()
	if err != nil {
		return nil, err
	}

	r := &recorder{inotify: inotify, watch: -1, master: master}
	r.forgetWrites() // discard events of the terminal that used this instance before

	if r.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err == nil {
		r.watch, err = unix.InotifyAddWatch(inotify, path, unix.IN_MODIFY)
		if errors.Is(err, unix.ENOSPC) {
			r.close()
			return nil, fmt.Errorf("watch %s: %w", path, kernellimit.Watches(err))
		}
	}
	if err == nil {
		err = errors.Join(r.add(inotify, unix.EPOLLIN, callWrite), r.add(master, unix.EPOLLWRNORM, callReport))
	}
	if err != nil {
		r.close()
		return nil, problem.Advise(fmt.Errorf("watch %s: %w", path, err), "raise the agent's open file limit, or sysctl fs.epoll.max_user_watches")
	}
	return r, nil
}

// add adds an epoll entry for one kind of call. If fd is already ready, epoll lists the entry
// immediately. The kernel removes the entry when fd is closed.
func (r *recorder) add(fd int, events uint32, kind call) error {
	return unix.EpollCtl(r.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: events | unix.EPOLLET, Fd: int32(kind)})
}

// addSlave starts recording callSet.
func (r *recorder) addSlave(slave int) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.collected.add(r.read())
	if err := r.add(slave, unix.EPOLLWRNORM, callSet); err != nil {
		return err
	}

	later := r.read()
	later[callSet] = 0 // epoll lists the new entry even though no tcsetattr was called
	r.collected.add(later)
	r.missedSets = r.collected[callWrite] != 0 || pollNow(r.master)&unix.POLLIN != 0
	return nil
}

// closeUnrecorded closes the package's own descriptor of the slave, and keeps r from recording that as a callReport. A
// program that reopens the terminal at once would seem to have set the modes before its first write. r may be nil.
func closeUnrecorded(slave int, r *recorder) {
	if r == nil {
		_ = unix.Close(slave)
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.collected.add(r.read())
	_ = unix.Close(slave)

	later := r.read()
	if pollNow(r.master)&unix.POLLPRI == 0 {
		later[callReport] = 0
	}
	r.collected.add(later)
}

// collect returns the calls that have occurred since the previous collect, and whether a callSet may be missing.
func (r *recorder) collect() (c calls, missedSets bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	c, missedSets = r.collected, r.missedSets
	r.collected, r.missedSets = calls{}, false
	c.add(r.read())
	return c, missedSets
}

// read empties epoll's ready list. It uses raw system calls; package rawio explains why.
func (r *recorder) read() (c calls) {
	var events [callKinds]unix.EpollEvent
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(r.epoll), uintptr(unsafe.Pointer(&events[0])), uintptr(len(events)), 0, 0, 0)
	if errno != 0 {
		return c
	}
	for i, e := range events[:n] {
		c[e.Fd] = i + 1
	}
	if c[callWrite] != 0 {
		r.forgetWrites()
	}
	return c
}

// forgetWrites empties the inotify instance, and reports whether it held a write event. The instance
// must be emptied, because it causes no wake-up for an event that equals one in its queue.
func (r *recorder) forgetWrites() bool {
	n, _ := rawio.Read(uintptr(r.inotify), r.writes[:])
	return n > 0
}

// forgetOnlyWrites is a shortcut for collect. It reports whether programs have only written, and the master has nothing
// to read. The writes are then forgotten. Otherwise collect must follow.
func (r *recorder) forgetOnlyWrites() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.collected != (calls{}) || r.missedSets || !r.forgetWrites() {
		return false
	}

	// After forgetWrites, polling the epoll instance removes the callWrite entry from the ready list.
	fds := [2]unix.PollFd{{Fd: int32(r.epoll), Events: unix.POLLIN}, {Fd: int32(r.master), Events: unix.POLLIN | unix.POLLPRI}}
	if countReady(fds[:]) == 0 {
		return true
	}
	r.collected[callWrite] = 1
	return false
}

// awaitWrite waits at most limit for a program's write to finish or to deliver more bytes. It reports
// whether either happened.
func (r *recorder) awaitWrite(master int, limit time.Duration) bool {
	fds := []unix.PollFd{{Fd: int32(r.inotify), Events: unix.POLLIN}, {Fd: int32(master), Events: unix.POLLIN}}
	for {
		if n, err := unix.Poll(fds, int(limit.Milliseconds())); err != unix.EINTR {
			return n > 0
		}
	}
}

func (r *recorder) close() {
	_ = unix.Close(r.epoll)                                // the descriptor may be -1
	_, _ = unix.InotifyRmWatch(r.inotify, uint32(r.watch)) // fails if there is no watch, or the terminal is gone
	instances.put(r.inotify)
}
