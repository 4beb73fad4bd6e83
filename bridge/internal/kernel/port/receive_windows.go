package port

import (
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/windows"
)

// aliveCheck is how often a blocked Read checks that the device is still present. Not every driver ends
// a read when its stick is unplugged, or after the host was suspended.
const aliveCheck = time.Second

// receiver reads all the bytes that the driver has. If there are none, it waits for a single byte. Until
// Read returns that byte, it counts as part of the driver's buffer, so a purge drops it too.
type receiver struct {
	reading sync.Mutex // held during Read

	mu        sync.Mutex // guards the following fields; not held while waiting
	call      call
	arrived   []byte // the bytes in call.buffer that Read has not returned yet
	isStopped bool
}

// Read waits for bytes from the device. It fails with ErrClosed after Close, and with ErrGone when the device
// is gone. It never returns io.EOF.
func (p *Port) Read(b []byte) (int, error) { return p.ReadTaking(b, nil) }

// ReadTaking is like Read, but calls taking right before it may read bytes. taking must not block or
// wait for a lock. It may be nil.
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
		default: // the driver completed a read with no bytes, and may keep doing so
			time.Sleep(5 * time.Millisecond)
		}
	}
	return 0, nil
}

// WaitForRead waits until the read that follows the last call of taking has returned. Bytes that arrive
// after that are read only after another call of taking. WaitForRead does not wait for bytes.
func (p *Port) WaitForRead() {
	p.in.mu.Lock()
	defer p.in.mu.Unlock()
}

// take moves the bytes that have arrived to b. It reports whether an overlapped read is waiting for more.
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

// dropLocked cancels the running read, and drops the bytes that it has received. This wakes Read.
func (r *receiver) dropLocked(h windows.Handle) {
	r.call.cancel(h)
	if r.call.isRunning {
		_, _ = r.call.end(h) // the next read fails too if the device is gone
	}
	r.arrived = nil
}

// stop makes the current Read and all later ones fail.
func (r *receiver) stop(p *Port) {
	r.mu.Lock()
	r.isStopped = true
	r.dropLocked(p.handle)
	r.mu.Unlock()
	r.reading.Lock()
	defer r.reading.Unlock()
	r.call.close()
}

// PurgeInput drops the bytes that were received but not read yet.
func (p *Port) PurgeInput() error {
	p.in.mu.Lock()
	defer p.in.mu.Unlock()
	if p.in.isStopped {
		return ErrClosed
	}
	p.in.dropLocked(p.handle)
	return p.failed("purge", windows.PurgeComm(p.handle, windows.PURGE_RXCLEAR))
}
