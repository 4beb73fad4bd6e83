package rawio

import (
	"iter"
	"sync"
	"sync/atomic"
	"syscall"
)

// Dedicate enables the optimization that Drained describes, until Release is called. Read then switches
// to a coroutine. So a goroutine that is locked to its thread must not call Read, because the runtime
// would abort the program.
func (f *File) Dedicate() {
	// Control does nothing once Close has begun. Otherwise, nothing would ever stop the coroutine.
	_ = f.Control(func(uintptr) { f.wakeups.isUsed.Store(true) })
}

// Release undoes Dedicate. It blocks while a Read is waiting, so interrupt that Read first.
func (f *File) Release() { f.wakeups.end(func() {}) }

// Drained tells the File that the last read left no data in the descriptor. After Dedicate, the next
// Read then starts by waiting, which saves a system call that would find nothing. Only the reader may
// call Drained, either inside try or between two calls of Read.
//
// A short read from a tty does not prove that it is drained. Any program can set a mode in which a read
// returns only one line, or 64 bytes.
func (f *File) Drained() { f.wakeups.isDrained = true }

// readOnWakeups implements Read while the File is dedicated.
func (f *File) readOnWakeups(try func(fd uintptr) bool) error {
	if f.wakeups.isDrained {
		yieldToForwarders()
	}
	for {
		switch isUsed, err := f.wakeups.await(f.in.raw); {
		case !isUsed:
			return f.wait(f.in, try)
		case err != nil:
			return waitError(err)
		}
		switch done, closed := f.tryOnce(try); {
		case closed:
			return ErrClosed
		case done:
			return nil
		}
		f.wakeups.isDrained = true
	}
}

// wakeups tells a reader when to try reading its descriptor.
//
// The runtime's poller is edge-triggered, and each call of RawConn.Read clears its readiness flag. So
// each such call normally has to start by trying to read. To avoid that, a coroutine stays inside one
// call while the reader processes its data. The poller remembers any event that occurs in the meantime,
// and that event ends the next wait.
type wakeups struct {
	isUsed    atomic.Bool
	isDrained bool // only the reader uses it

	mu   sync.Mutex // held while the coroutine runs
	next func() (error, bool)
	stop func()
}

// await returns when the reader should try to read. That is immediately, unless the descriptor is
// drained. isUsed is false after end has been called.
func (t *wakeups) await(raw syscall.RawConn) (isUsed bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isUsed.Load() {
		return false, nil
	}
	if t.next == nil {
		t.next, t.stop = iter.Pull(func(yield func(error) bool) { t.run(raw, yield) })
	}
	err, _ = t.next()
	if err != nil {
		t.stopLocked() // the next await starts a new coroutine
	}
	t.isDrained = false
	return true, err
}

func (t *wakeups) stopLocked() {
	if t.stop != nil {
		t.stop()
		t.next, t.stop = nil, nil
	}
}

// run is the body of the coroutine. If the descriptor is not drained, it starts a new call of raw.Read,
// which checks the deadline.
func (t *wakeups) run(raw syscall.RawConn, yield func(error) bool) {
	isWanted := true
	wake := func(uintptr) bool {
		isWanted = yield(nil)
		return !isWanted || !t.isDrained
	}
	for isWanted {
		if err := raw.Read(wake); err != nil {
			yield(err)
			return
		}
	}
}

// end stops the coroutine, and calls closeRaw concurrently. The two have to overlap: closing interrupts
// a wait, but returns only after the coroutine has left raw.Read.
func (t *wakeups) end(closeRaw func()) {
	var stopping sync.WaitGroup
	stopping.Go(func() { // use a new goroutine, because the caller may be locked to its thread
		t.mu.Lock()
		defer t.mu.Unlock()
		t.isUsed.Store(false)
		t.stopLocked()
	})
	closeRaw()
	stopping.Wait()
}
