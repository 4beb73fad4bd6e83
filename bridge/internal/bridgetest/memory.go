package bridgetest

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// Queue is a bounded queue of bytes between a writer and a reader. Streams and ports of
// this package are made of queues. It works in synctest bubbles.
type Queue struct {
	mu         sync.Mutex
	changed    *sync.Cond
	buf        []byte
	size       int
	left       int   // bytes left until the queue breaks; 0 means never
	err        error // returned to both sides once the queue is closed
	frozen     bool  // see Freeze
	deaf       bool  // see Vanish
	readUntil  deadline
	writeUntil deadline
}

func newQueue(size int) *Queue {
	q := &Queue{size: size}
	q.changed = sync.NewCond(&q.mu)
	return q
}

type deadline struct {
	timer  *time.Timer
	passed bool
}

func (q *Queue) setDeadline(d *deadline, t time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if d.timer != nil {
		d.timer.Stop()
	}
	d.timer, d.passed = nil, false
	if t.IsZero() {
		return
	}

	wait := time.Until(t)
	if wait <= 0 {
		d.passed = true
		q.changed.Broadcast()
		return
	}

	var timer *time.Timer
	timer = time.AfterFunc(wait, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if d.timer == timer {
			d.passed = true
			q.changed.Broadcast()
		}
	})
	d.timer = timer
}

// Read blocks until there are bytes, the deadline passes or the queue is closed.
func (q *Queue) Read(p []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for {
		switch {
		case len(q.buf) > 0 && !q.frozen:
			n := copy(p, q.buf)
			q.buf = append(q.buf[:0], q.buf[n:]...)
			q.changed.Broadcast()
			return n, nil
		case q.err != nil && (!q.deaf || q.err == net.ErrClosed):
			return 0, q.err
		case q.readUntil.passed:
			return 0, os.ErrDeadlineExceeded
		}
		q.changed.Wait()
	}
}

func (q *Queue) tryWrite(p []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.err != nil {
		return 0, q.err
	}
	n := min(len(p), q.size-len(q.buf))
	if q.left > 0 {
		n = min(n, q.left)
		if q.left -= n; q.left == 0 {
			q.err = ErrCut // usually in the middle of a frame
		}
	}
	if n > 0 {
		q.buf = append(q.buf, p[:n]...)
		q.changed.Broadcast()
	}
	return n, nil
}

// Write blocks until all of p is in the queue, the deadline passes or it is closed.
func (q *Queue) Write(p []byte) (int, error) {
	done := 0
	for {
		n, err := q.tryWrite(p[done:])
		done += n
		if err != nil || done == len(p) {
			return done, err
		}
		q.mu.Lock()
		for len(q.buf) >= q.size && q.err == nil && !q.writeUntil.passed {
			q.changed.Wait()
		}
		passed := q.writeUntil.passed
		q.mu.Unlock()
		if passed {
			return done, os.ErrDeadlineExceeded
		}
	}
}

// Close closes the queue, so that reads and writes return err. If drop is true, it also discards the queued bytes.
func (q *Queue) Close(err error, drop bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.err == nil || err == net.ErrClosed {
		q.err = err
	}
	if drop {
		q.buf = nil
	}
	for _, d := range []*deadline{&q.readUntil, &q.writeUntil} {
		if d.timer != nil {
			d.timer.Stop()
		}
	}
	q.changed.Broadcast()
}

// Len returns how many bytes are in the queue.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.buf)
}

// Freeze makes the queue accept bytes without delivering them.
func (q *Queue) Freeze() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.frozen = true
}

// Vanish is like Freeze, but also hides from the reader that the other end has closed the queue.
func (q *Queue) Vanish() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.frozen, q.deaf = true, true
}

// BreakAfter makes the queue fail with ErrCut after n more bytes have been written.
func (q *Queue) BreakAfter(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.left = n
}

func (q *Queue) clear() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.buf = nil
	q.changed.Broadcast()
}

// Stream is one end of an in-memory session stream.
type Stream struct {
	In, Out *Queue
}

// ErrCut is the error at both ends of a stream after Cut.
var ErrCut = errors.New("the path is cut")

// NewStreams returns the two ends of a stream, which has room for size bytes in each direction.
func NewStreams(size int) (a, b *Stream) {
	x, y := newQueue(size), newQueue(size)
	return &Stream{In: x, Out: y}, &Stream{In: y, Out: x}
}

// Read implements net.Conn.
func (s *Stream) Read(p []byte) (int, error) { return s.In.Read(p) }

// Write implements net.Conn.
func (s *Stream) Write(p []byte) (int, error) { return s.Out.Write(p) }

// Close ends the stream. Bytes that were written before still arrive, as with QUIC.
func (s *Stream) Close() error {
	s.In.Close(net.ErrClosed, true)
	s.Out.Close(io.EOF, false)
	return nil
}

// Cut breaks the stream: bytes in flight are lost, and both ends get ErrCut.
func (s *Stream) Cut() {
	s.In.Close(ErrCut, true)
	s.Out.Close(ErrCut, true)
}

// SetReadDeadline implements net.Conn.
func (s *Stream) SetReadDeadline(t time.Time) error {
	s.In.setDeadline(&s.In.readUntil, t)
	return nil
}

// SetWriteDeadline implements net.Conn.
func (s *Stream) SetWriteDeadline(t time.Time) error {
	s.Out.setDeadline(&s.Out.writeUntil, t)
	return nil
}

// SetDeadline implements net.Conn.
func (s *Stream) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

type memAddr struct{}

func (memAddr) Network() string { return "memory" }
func (memAddr) String() string  { return "memory" }

// LocalAddr implements net.Conn.
func (s *Stream) LocalAddr() net.Addr { return memAddr{} }

// RemoteAddr implements net.Conn.
func (s *Stream) RemoteAddr() net.Addr { return memAddr{} }
