package pty

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernellimit"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// call is a kind of call by an app.
type call int32

const (
	callNone   call = iota
	callWrite       // write
	callSet         // tcsetattr; only with the slave
	callReport      // tcflush, or tcsetattr with EXTPROC
	callKinds
)

// calls says in which order each kind of call has happened first: by rising numbers; 0: it has not happened.
type calls [callKinds]int

// add adds later calls.
func (c *calls) add(later calls) {
	last := slices.Max(c[:])
	for kind, at := range later {
		if at != 0 && c[kind] == 0 {
			c[kind] = last + at
		}
	}
}

// precedesWrite reports whether this kind has happened, and no write before it.
func (c calls) precedesWrite(kind call) bool {
	return c[kind] != 0 && (c[callWrite] == 0 || c[kind] < c[callWrite])
}

// maxRecorders bounds the inotify instances for order. It is a quarter of what Linux allows a user by
// default, and root's other services need theirs.
const maxRecorders = 32

var errNoRecorder = fmt.Errorf("more than %d PTYs are open at once; use --usb or serialspan run for its program", maxRecorders)

// recorder records the order of calls on one terminal. Each kind of call wakes another entry of an epoll
// instance before the call returns, and epoll lists its ready entries in the order of these wake-ups.
// Nobody waits on the instance.
//
//	callWrite   an inotify instance with IN_MODIFY for the slave
//	callSet     the slave, with EPOLLWRNORM
//	callReport  the master, with EPOLLWRNORM
//
// Wake-ups for bytes and for room name their event, and that is never EPOLLWRNORM. So only the others,
// which name none, list the last two entries. epoll leaves an entry out if it has no room at the moment.
type recorder struct {
	epoll, inotify, watch int
	writes                [8 * unix.SizeofInotifyEvent]byte // for forgetWrites; equal events are merged
}

// instances are the inotify instances of recorders. They are used again, because closing one takes
// milliseconds.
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
			return -1, fmt.Errorf("create an inotify instance: %w; raise sysctl fs.inotify.max_user_instances", err)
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

func (p *instancePool) closeUnused() {
	p.mu.Lock()
	unused := p.unused
	p.unused = nil
	p.mu.Unlock()
	for _, fd := range unused {
		_ = unix.Close(fd)
	}
}

// newRecorder records the calls on a terminal from now on. Its errors say what to do.
func newRecorder(master int, path string) (*recorder, error) {
	inotify, err := instances.get()
	if err != nil {
		return nil, err
	}
	r := &recorder{inotify: inotify, watch: -1}
	r.forgetWrites() // of the terminal before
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
		return nil, fmt.Errorf("watch %s: %w; raise the agent's open file limit, or sysctl fs.epoll.max_user_watches", path, err)
	}
	return r, nil
}

// add adds an entry. It is listed at once if it is ready, and ends when its descriptor is closed.
func (r *recorder) add(fd int, events uint32, kind call) error {
	return unix.EpollCtl(r.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: events | unix.EPOLLET, Fd: int32(kind)})
}

// collect returns the calls since the last take. It makes raw system calls, for the reasons of package rawio.
func (r *recorder) collect() (c calls) {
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

// forgetWrites empties the inotify instance, which wakes nobody for an event that it has already. It
// reports whether there was a write.
func (r *recorder) forgetWrites() bool {
	n, _ := rawio.Read(uintptr(r.inotify), r.writes[:])
	return n > 0
}

// isQuiet reports whether no call is recorded and the master has nothing to read. Like take, a poll of the
// epoll instance takes the entry of forgotten writes off the list.
func (r *recorder) isQuiet(master int) bool {
	fds := [2]unix.PollFd{{Fd: int32(r.epoll), Events: unix.POLLIN}, {Fd: int32(master), Events: unix.POLLIN | unix.POLLPRI}}
	return countReady(fds[:]) == 0
}

// awaitWrite reports whether a write ends within the time, or goes on with more bytes.
func (r *recorder) awaitWrite(master int, limit time.Duration) bool {
	fds := []unix.PollFd{{Fd: int32(r.inotify), Events: unix.POLLIN}, {Fd: int32(master), Events: unix.POLLIN}}
	for {
		if n, err := unix.Poll(fds, int(limit.Milliseconds())); err != unix.EINTR {
			return n > 0
		}
	}
}

func (r *recorder) close() {
	_ = unix.Close(r.epoll)                                // may be -1
	_, _ = unix.InotifyRmWatch(r.inotify, uint32(r.watch)) // fails if there is none, or the terminal is gone
	instances.put(r.inotify)
}
