package port

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/windows"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port/wincom"
)

// sender provides the output queue that the kernel provides for a Unix tty. Port.send passes the queued
// bytes to the driver.
type sender struct {
	running sync.WaitGroup

	mu       sync.Mutex // guards the following fields; not held while waiting
	queue    wincom.Queue
	call     call
	deadline time.Time
	err      error         // the error that stopped the sender, or nil
	changed  chan struct{} // closed and replaced when one of the above changes
}

func (s *sender) wakeLocked() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// send writes the queue's bytes, until a write fails or stop is called. The handle is open meanwhile.
func (p *Port) send() {
	s := &p.out
	s.mu.Lock()
	defer s.mu.Unlock()
	unlocked := func(wait func()) {
		s.mu.Unlock()
		defer s.mu.Lock()
		wait()
	}

	for s.err == nil {
		if changed := s.changed; s.queue.Len() == 0 {
			unlocked(func() { <-changed })
			continue
		}

		settings := p.Line()
		batch := s.queue.Begin(s.call.buffer[:], settings, time.Now())
		n, err := 0, s.call.begin(p.handle, windows.WriteFile, len(batch))
		if err == nil {
			unlocked(func() {
				for !s.call.await(time.Hour) {
				}
			})
			n, err = s.call.end(p.handle)
		}

		s.queue.End(batch[n:], settings, time.Now())
		if err != nil && s.err == nil {
			s.err = fmt.Errorf("%w (%v)", ErrGone, err)
		}
		s.wakeLocked()
		if n == 0 { // avoid a busy loop if the driver keeps accepting nothing
			unlocked(func() { time.Sleep(5 * time.Millisecond) })
		}
	}
}

// stop waits up to closeWait until the bytes are sent, drops the rest, and ends send.
func (s *sender) stop(p *Port) {
	for began := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		queued, isSent, err := p.unsent()
		if err != nil || isSent {
			break
		}
		if time.Since(began) >= p.closeWait {
			if queued > 0 {
				p.log.Warn("bytes not sent at close", "path", p.path, "bytes", queued)
				_ = p.PurgeOutput()
			}
			break
		}
	}

	s.mu.Lock()
	s.err = ErrClosed
	s.call.cancel(p.handle)
	s.wakeLocked()
	s.mu.Unlock()

	s.running.Wait()
	s.call.close()
}

// TryWrite queues as many bytes as fit, and returns their number. Errors: ErrGone, ErrClosed.
func (p *Port) TryWrite(b []byte) (int, error) {
	n, _, _, err := p.add(b)
	return n, err
}

// add implements TryWrite. It also returns the channel and the deadline on which Write waits.
func (p *Port) add(b []byte) (n int, changed <-chan struct{}, deadline time.Time, err error) {
	s := &p.out
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return 0, nil, deadline, p.failed("write", s.err)
	}
	n = s.queue.Add(b)
	if n > 0 {
		s.wakeLocked()
	}
	return n, s.changed, s.deadline, nil
}

// Write queues all bytes, and blocks while the queue is full. It fails with ErrClosed after Close, with ErrGone
// when the device is gone, and with os.ErrDeadlineExceeded at the write deadline.
func (p *Port) Write(b []byte) (total int, err error) {
	for {
		n, changed, deadline, err := p.add(b[total:])
		total += n
		if err != nil || total == len(b) {
			return total, err
		}
		var late <-chan time.Time
		if !deadline.IsZero() {
			late = time.After(time.Until(deadline))
		}
		select {
		case <-changed:
		case <-p.closing:
			return total, ErrClosed
		case <-late:
			return total, fmt.Errorf("write port %q: %w", p.path, os.ErrDeadlineExceeded)
		}
	}
}

// SetWriteDeadline sets when a blocked Write gives up. The zero time means never.
func (p *Port) SetWriteDeadline(t time.Time) error {
	p.out.mu.Lock()
	defer p.out.mu.Unlock()
	p.out.deadline = t
	p.out.wakeLocked()
	return nil
}

// unsent returns the result of Queued, and whether the chip has sent its bytes too.
func (p *Port) unsent() (queued int, isSent bool, err error) {
	status, err := p.status()
	p.out.mu.Lock()
	defer p.out.mu.Unlock()
	if err == nil {
		err = p.out.err
	}
	// Depending on the driver, CBOutQue counts the running write, or bytes of earlier writes, or nothing.
	queued = max(p.out.queue.Len(), int(status.CBOutQue))
	return queued, queued == 0 && p.out.queue.IsSent(time.Now()), err
}

// Queued returns how many bytes the driver has not sent yet. Errors: ErrGone, ErrClosed.
func (p *Port) Queued() (int, error) {
	queued, _, err := p.unsent()
	return queued, p.failed("ask", err)
}

// Drain waits until Queued is 0, and then for the time that the chip needs to send its own buffer.
func (p *Port) Drain(ctx context.Context) error {
	for {
		if _, isSent, err := p.unsent(); isSent || err != nil {
			return p.failed("drain", err)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("drain port %q: %w", p.path, context.Cause(ctx))
		case <-p.closing:
			return ErrClosed
		case <-time.After(2 * time.Millisecond):
		}
	}
}

// PurgeOutput drops the bytes that were written but not sent yet.
func (p *Port) PurgeOutput() error {
	s := &p.out
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue.Purge()
	s.wakeLocked()
	return p.failed("purge", p.control(func(h windows.Handle) error {
		s.call.cancel(h)
		return windows.PurgeComm(h, windows.PURGE_TXCLEAR)
	}))
}
