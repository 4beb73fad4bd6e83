//go:build unix

package port

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// ptyQueueSize is the size of a serial driver's output queue in Linux, in bytes.
	ptyQueueSize = 4095
	// A stopped PTY is retried after firstRetry. The interval doubles up to lastRetry.
	firstRetry, lastRetry = 5 * time.Millisecond, 100 * time.Millisecond
)

// ptyQueue gives a PTY with XON/XOFF the output queue that a serial driver has. A PTY accepts no byte after an XOFF. Without
// a queue, a flush or new line settings could not get past even a short write, and so could never end a wrong pause.
//
// It is safe for concurrent use. While it has bytes, a timer sends them, until the file is closed.
type ptyQueue struct {
	file *file

	mu      sync.Mutex
	isOn    bool // the PTY has XON/XOFF
	bytes   []byte
	isArmed bool // a retry is pending
}

func (q *ptyQueue) setOn(isOn bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isOn = isOn
}

// write is like the system call, but queues what a stopped PTY does not accept.
func (q *ptyQueue) write(fd uintptr, b []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	err := q.sendLocked(fd)
	if err == nil {
		var n int
		if n, err = write(fd, b); err != unix.EAGAIN {
			return n, err
		}
	}

	n := min(len(b), ptyQueueSize-len(q.bytes))
	if err != unix.EAGAIN || !q.isOn || n == 0 {
		return 0, err
	}
	q.bytes = append(q.bytes, b[:n]...)
	q.armLocked(firstRetry)
	return n, nil
}

// sendLocked sends the queued bytes. It returns nil if none are left.
func (q *ptyQueue) sendLocked(fd uintptr) error {
	for len(q.bytes) > 0 {
		n, err := write(fd, q.bytes)
		if err != nil {
			return err
		}
		q.bytes = q.bytes[n:]
	}
	return nil
}

func (q *ptyQueue) armLocked(wait time.Duration) {
	if q.isArmed {
		return
	}
	q.isArmed = true
	time.AfterFunc(wait, func() {
		_ = q.file.Control(func(fd uintptr) { // fails once the port is closed
			q.mu.Lock()
			defer q.mu.Unlock()
			q.isArmed = false
			if q.sendLocked(fd) == unix.EAGAIN { // the reader reports any other error
				q.armLocked(min(2*wait, lastRetry))
			}
		})
	})
}

// len returns the number of queued bytes. q may be nil.
func (q *ptyQueue) len() int {
	if q == nil {
		return 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.bytes)
}

// discard drops the queued bytes. q may be nil.
func (q *ptyQueue) discard() {
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.bytes = nil
}

// write makes one non-blocking write to the port.
func (p *Port) write(fd uintptr, b []byte) (int, error) {
	if p.ptyQueue != nil {
		return p.ptyQueue.write(fd, b)
	}
	return write(fd, b)
}
