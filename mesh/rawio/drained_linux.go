package rawio

import (
	"iter"
	"sync"
	"sync/atomic"
	"syscall"
)

// Dedicate makes Drained take effect, until Release. Meanwhile Read switches to a coroutine, so no goroutine
// that is locked to its thread may call Read: the runtime would end the program.
func (f *File) Dedicate() {
	_ = f.Control(func(uintptr) { f.turns.isUsed.Store(true) }) // once Close has begun, nobody would end the coroutine
}

// Release takes Dedicate back. It blocks for as long as a Read waits, so end that first.
func (f *File) Release() { f.turns.end(func() {}) }

// Drained says that the descriptor had nothing more to read when the last Read tried it. After Dedicate, the
// next Read then waits at once, and saves a system call that would find nothing. Only the reader may
// call Drained: in try, or between two calls of Read. A short read of a tty does not show that it is
// drained: any program can set modes in which a read returns one line, or 64 bytes.
func (f *File) Drained() { f.turns.isDrained = true }

// readInTurns is Read after Dedicate.
func (f *File) readInTurns(try func(fd uintptr) bool) error {
	if f.turns.isDrained {
		yieldToForwarders()
	}
	for {
		switch isUsed, err := f.turns.await(f.in.raw); {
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
		f.turns.isDrained = true
	}
}

// turns tells a reader when to try its descriptor.
//
// The runtime's poller is edge-triggered, and each call of RawConn.Read clears its readiness flag. So each
// such call has to begin with a try. Here a coroutine stays inside one call while the reader handles its
// bytes. The poller keeps an edge that comes meanwhile, and that edge ends the next wait.
type turns struct {
	isUsed    atomic.Bool
	isDrained bool // only the reader uses it

	mu   sync.Mutex // held while the coroutine runs
	next func() (error, bool)
	stop func()
}

// await returns when it is time to try: at once, unless the descriptor is drained. It reports false after end.
func (t *turns) await(raw syscall.RawConn) (isUsed bool, err error) {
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
		t.stopLocked() // the next await begins anew
	}
	t.isDrained = false
	return true, err
}

func (t *turns) stopLocked() {
	if t.stop != nil {
		t.stop()
		t.next, t.stop = nil, nil
	}
}

// run is the coroutine. If the descriptor is not drained it calls Read anew, which checks the deadline.
func (t *turns) run(raw syscall.RawConn, yield func(error) bool) {
	isWanted := true
	turn := func(uintptr) bool {
		isWanted = yield(nil)
		return !isWanted || !t.isDrained
	}
	for isWanted {
		if err := raw.Read(turn); err != nil {
			yield(err)
			return
		}
	}
}

// end ends the coroutine, and calls closeRaw meanwhile: a close ends a wait, but returns only after the coroutine
// has left Read.
func (t *turns) end(closeRaw func()) {
	var stopping sync.WaitGroup
	stopping.Go(func() { // the caller may be locked to its thread
		t.mu.Lock()
		defer t.mu.Unlock()
		t.isUsed.Store(false)
		t.stopLocked()
	})
	closeRaw()
	stopping.Wait()
}
