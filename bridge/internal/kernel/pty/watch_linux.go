package pty

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/kernel/kernellimit"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// inotify is the instance that reports opens and closes. All terminals share it, because by default a
// user may have only 128 instances (fs.inotify.max_user_instances), but as many watches as memory
// allows. Adding the first watch opens the instance and starts the goroutine that reads it. Closing the
// last watch closes the instance and waits for that goroutine.
var inotify sharedInotify

type sharedInotify struct {
	lifecycleMu sync.Mutex // held while a watch is added or removed
	file        *os.File   // the inotify instance, or nil; guarded by lifecycleMu
	ended       chan struct{}

	mu      sync.Mutex
	watches map[int32]*watch // keyed by watch descriptor
	events  [4096]byte       // the read buffer of readEvents
	changed []*watch         // the watches whose handler must settle
}

// watchHandler receives the events of a watch. Its methods must not block, and are never called concurrently.
type watchHandler interface {
	// handleWatchEvent is called with the event mask of each open and close.
	handleWatchEvent(mask uint32)
	// settle is called when no more events are pending. If it returns true, it is called again after the events that it
	// has caused.
	settle() bool
}

// watch reports opens and closes of one terminal.
type watch struct {
	path     string
	number   int32
	instance syscall.RawConn
	dispatch func(fd uintptr) // created only once, so that catchUp does not allocate
	activity chan struct{}    // holds a value if the terminal was opened or closed since the last await
	handler  watchHandler

	done chan struct{} // closed when err is set

	mu  sync.Mutex
	err error // the error that await returns once the watch has ended
}

// openWatch starts watching the terminal at path.
func openWatch(path string, handler watchHandler) (*watch, error) {
	w := &watch{path: path, handler: handler, dispatch: inotify.dispatchPending, activity: make(chan struct{}, 1), done: make(chan struct{})}
	if err := inotify.add(w); err != nil {
		return nil, fmt.Errorf("watch terminal %q: %w", path, err)
	}
	return w, nil
}

func (s *sharedInotify) add(w *watch) error {
	s.lifecycleMu.Lock()
	defer s.lifecycleMu.Unlock()

	if s.file == nil {
		fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
		if err != nil {
			return kernellimit.Instances(err)
		}
		s.file = os.NewFile(uintptr(fd), "inotify")
		s.ended = make(chan struct{})
		s.mu.Lock()
		s.watches = map[int32]*watch{}
		s.mu.Unlock()
		go s.read(s.file, s.ended)
	}

	err := controlFile(s.file, func(fd int) error {
		// Holding mu keeps the reader goroutine from handling an event before the watch is in the map.
		s.mu.Lock()
		defer s.mu.Unlock()
		// If an old terminal had the same path and its watch still exists, the kernel returns the same
		// watch descriptor. The new watch then replaces the old one in the map.
		number, err := unix.InotifyAddWatch(fd, w.path, unix.IN_OPEN|unix.IN_CLOSE)
		if err == nil {
			w.number = int32(number)
			w.instance, _ = s.file.SyscallConn() // fails only for a nil file
			s.watches[w.number] = w
			// Also watch the directory. inotify merges an event with an identical one just before it,
			// which would often make PTY.Opens miscount. The directory's events separate identical ones,
			// unless two CPUs report at the same moment.
			_, _ = unix.InotifyAddWatch(fd, filepath.Dir(w.path), unix.IN_OPEN|unix.IN_CLOSE)
		}
		return kernellimit.Watches(err)
	})
	if err != nil {
		s.endIfUnused()
	}
	return err
}

// remove undoes add. A second call does nothing.
func (s *sharedInotify) remove(w *watch) {
	s.lifecycleMu.Lock()
	defer s.lifecycleMu.Unlock()
	s.mu.Lock()
	mine := s.watches[w.number] == w
	if mine {
		delete(s.watches, w.number)
	}
	s.changed = slices.DeleteFunc(s.changed, func(other *watch) bool { return other == w })
	s.mu.Unlock()
	if !mine {
		return
	}
	_ = controlFile(s.file, func(fd int) error {
		_, err := unix.InotifyRmWatch(fd, uint32(w.number)) // fails if the terminal is gone
		return err
	})
	s.endIfUnused()
}

// endIfUnused closes the instance and waits for its reader goroutine, if no watch is left. The caller
// holds lifecycleMu.
func (s *sharedInotify) endIfUnused() {
	s.mu.Lock()
	used := len(s.watches) > 0
	s.mu.Unlock()
	if used {
		return
	}
	_ = s.file.Close()
	<-s.ended
	s.file = nil
}

// controlFile runs f with the descriptor of file.
func controlFile(file *os.File, f func(fd int) error) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	if closed := raw.Control(func(fd uintptr) { err = f(int(fd)) }); closed != nil {
		return closed
	}
	return err
}

// read passes events to the watches until file is closed.
func (s *sharedInotify) read(file *os.File, ended chan struct{}) {
	defer close(ended)
	if raw, err := file.SyscallConn(); err == nil {
		_ = raw.Read(func(fd uintptr) bool { // fails when file is closed
			s.dispatchPending(fd)
			return false
		})
	}
}

// catchUp dispatches all pending inotify events now, without waiting for the reader goroutine to do so.
func (w *watch) catchUp() {
	_ = w.instance.Control(w.dispatch) // fails only after Close
}

// settleNow is like catchUp, and makes the handler settle even without an event.
func (w *watch) settleNow() {
	inotify.mu.Lock()
	if inotify.watches[w.number] == w {
		inotify.noteChangedLocked(w)
	}
	inotify.mu.Unlock()
	w.catchUp()
}

// dispatchPending reads the instance's pending events and passes them to their watches.
func (s *sharedInotify) dispatchPending(fd uintptr) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for s.readEventsLocked(fd); len(s.changed) > 0; s.readEventsLocked(fd) {
		s.changed = slices.DeleteFunc(s.changed, func(w *watch) bool { return !w.handler.settle() })
	}
}

func (s *sharedInotify) readEventsLocked(fd uintptr) {
	for {
		n, err := rawio.Read(fd, s.events[:])
		if err != nil {
			return
		}

		for rest := s.events[:n]; len(rest) >= unix.SizeofInotifyEvent; {
			event := (*unix.InotifyEvent)(unsafe.Pointer(&rest[0]))
			rest = rest[unix.SizeofInotifyEvent+int(event.Len):]
			if event.Mask&unix.IN_Q_OVERFLOW != 0 { // events were lost, and any watch may be affected
				for _, w := range s.watches {
					s.deliverLocked(w, unix.IN_CLOSE)
				}
			} else if w := s.watches[event.Wd]; w != nil {
				s.deliverLocked(w, event.Mask)
			}
		}
	}
}

func (s *sharedInotify) deliverLocked(w *watch, mask uint32) {
	w.handler.handleWatchEvent(mask)
	s.noteChangedLocked(w)
	chans.Signal(w.activity)
}

func (s *sharedInotify) noteChangedLocked(w *watch) {
	if !slices.Contains(s.changed, w) {
		s.changed = append(s.changed, w)
	}
}

// await blocks until the terminal is opened or closed, or until timeout delivers a value. It returns immediately if the
// terminal was opened or closed since the previous call, or since the watch began. After end has been called, it returns
// the error that was passed to end.
func (w *watch) await(timeout <-chan time.Time) error {
	if err := w.reason(); err != nil {
		return err
	}
	select {
	case <-w.activity:
		return nil
	case <-timeout:
		return nil
	case <-w.done:
		return w.reason()
	}
}

// end makes await return err from now on.
func (w *watch) end(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		close(w.done)
	}
	w.err = err
}

func (w *watch) reason() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// Close ends the watch; await then returns ErrClosed. It may be called twice.
func (w *watch) Close() error {
	w.end(ErrClosed)
	inotify.remove(w)
	return nil
}
