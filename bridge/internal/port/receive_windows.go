package port

import (
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/windows"
)

// aliveCheck is how often a Read that waits asks whether the device is still there. Not every driver ends a
// read when its stick is pulled out, or the host has slept.
const aliveCheck = time.Second

// receiver reads as many bytes as the driver has, or else waits for one. That byte counts as a part of the
// driver's buffer until Read takes it: a purge drops it too.
type receiver struct {
	reading sync.Mutex // held during Read

	mu        sync.Mutex // guards what follows; not held during a wait
	call      call
	arrived   []byte // in the buffer of call
	isStopped bool
}

// Read waits for bytes from the device. It fails with ErrClosed after Close, and with ErrGone when the device
// is gone. It never returns io.EOF.
func (p *Port) Read(b []byte) (int, error) { return p.ReadTaking(b, nil) }

// ReadTaking is Read, but calls taking right before it may take bytes. taking must not block or wait for a
// lock. It may be nil.
func (p *Port) ReadTaking(b []byte, taking func()) (int, error) {
	p.in.reading.Lock()
	defer p.in.reading.Unlock()
	for len(b) > 0 {
		n, isWaiting, err := p.in.take(p, b, taking)
		switch {
		case n > 0:
			return n, nil
		case err != nil:
			return 0, p.failed("read", err)
		case isWaiting:
			p.in.call.await(aliveCheck)
		default: // the driver has ended a read without bytes, and may do so again and again
			time.Sleep(5 * time.Millisecond)
		}
	}
	return 0, nil
}

// AwaitTake returns when the bytes after the last call of taking have been taken. So bytes that
// arrive from now on are taken after a further call. It does not wait for bytes.
func (p *Port) AwaitTake() {
	p.in.mu.Lock()
	defer p.in.mu.Unlock()
}

// take moves the bytes that have arrived to b. It reports whether a read waits for more.
func (r *receiver) take(p *Port, b []byte, taking func()) (n int, isWaiting bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isStopped {
		return 0, false, ErrClosed
	}
	if taking != nil {
		taking()
	}
	for { // the handle is open until stop has returned
		copied := copy(b[n:], r.arrived)
		n += copied
		r.arrived = r.arrived[copied:]
		if n == len(b) {
			return n, false, nil
		}
		if !r.call.isRunning || !r.call.await(0) {
			status, err := p.status()
			if err != nil || r.call.isRunning {
				return n, true, err
			}
			if err := r.call.begin(p.handle, windows.ReadFile, min(max(int(status.CBInQue), 1), len(r.call.buffer))); err != nil {
				return n, false, fmt.Errorf("%w (%v)", ErrGone, err)
			}
			if !r.call.await(0) {
				return n, true, nil
			}
		}
		size, err := r.call.end(p.handle)
		if err != nil {
			return n, false, fmt.Errorf("%w (%v)", ErrGone, err)
		}
		r.arrived = r.call.buffer[:size]
		if size == 0 {
			return n, false, nil
		}
	}
}

// dropLocked ends the read that runs, and drops what it has got. That wakes Read.
func (r *receiver) dropLocked(h windows.Handle) {
	r.call.cancel(h)
	if r.call.isRunning {
		_, _ = r.call.end(h) // the next read fails too if the device is gone
	}
	r.arrived = nil
}

// stop ends Read for good.
func (r *receiver) stop(p *Port) {
	r.mu.Lock()
	r.isStopped = true
	r.dropLocked(p.handle)
	r.mu.Unlock()
	r.reading.Lock()
	defer r.reading.Unlock()
	r.call.close()
}

// PurgeInput drops what the device has sent and nobody has read.
func (p *Port) PurgeInput() error {
	p.in.mu.Lock()
	defer p.in.mu.Unlock()
	if p.in.isStopped {
		return ErrClosed
	}
	p.in.dropLocked(p.handle)
	return p.failed("purge", windows.PurgeComm(p.handle, windows.PURGE_RXCLEAR))
}
