package pty

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/kernellimit"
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
	events  [4096]byte       // the read buffer of dispatchPending
}

// watch reports opens and closes of one terminal.
type watch struct {
	path     string
	number   int32
	instance *os.File
	activity chan struct{}     // holds a value if the terminal was opened or closed since the last await
	onEvent  func(mask uint32) // called with the event mask of each open and close; must not block

	done chan struct{} // closed when err is set

	mu  sync.Mutex
	err error // the error that await returns once the watch has ended
}

// openWatch starts watching the terminal at path.
func openWatch(path string, onEvent func(mask uint32)) (*watch, error) {
	w := &watch{path: path, onEvent: onEvent, activity: make(chan struct{}, 1), done: make(chan struct{})}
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
		s.watches = map[int32]*watch{}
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
			w.instance = s.file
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
	if raw, err := w.instance.SyscallConn(); err == nil {
		_ = raw.Control(inotify.dispatchPending) // fails only after Close
	}
}

// dispatchPending reads the instance's pending events and passes them to their watches.
func (s *sharedInotify) dispatchPending(fd uintptr) {
	s.mu.Lock()
	defer s.mu.Unlock()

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
					w.onEvent(unix.IN_CLOSE)
					chans.Signal(w.activity)
				}
			} else if w := s.watches[event.Wd]; w != nil {
				w.onEvent(event.Mask)
				chans.Signal(w.activity)
			}
		}
	}
}

// await blocks until the terminal is opened or closed. It returns immediately if that has happened since
// the previous call, or since the watch began. After end has been called, it returns the error that was
// passed to end.
func (w *watch) await() error {
	if err := w.reason(); err != nil {
		return err
	}
	select {
	case <-w.activity:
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
