package wincom

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
)

const (
	// QueueSize is the maximum number of bytes that wait for the driver. A Linux tty has the same limit.
	QueueSize = 4096
	// leastBatch is the lower limit for the capacity of a write. It is the size of the longest Modbus
	// frame, which must be sent without a pause.
	leastBatch = 256
	// chipSize is the largest transmit buffer of common USB chips, in bytes.
	chipSize = 512
)

// Queue holds the bytes that a port has accepted and its driver has not sent. A Windows driver has no
// such buffer, so a write lasts until the bytes have left the driver. The zero value is empty. It is not
// safe for concurrent use.
type Queue struct {
	waiting []byte
	batch   int       // size of the running write, or 0
	began   time.Time // when the running write started
	sentBy  time.Time // when the chip will have sent the bytes of all completed writes
}

// Add queues as many bytes as fit, and returns their number.
func (q *Queue) Add(p []byte) int {
	n := min(len(p), QueueSize-q.Len())
	q.waiting = append(q.waiting, p[:n]...)
	return n
}

// Len returns how many bytes wait, or are being written.
func (q *Queue) Len() int { return len(q.waiting) + q.batch }

// Begin moves the bytes for the next write to the start of buffer, and returns them. buffer must hold
// QueueSize bytes. A batch takes about 0.1 s to transmit, so that Len shows progress.
func (q *Queue) Begin(buffer []byte, s line.Settings, now time.Time) []byte {
	q.batch = copy(buffer[:min(max(s.Baud/100, leastBatch), QueueSize)], q.waiting)
	q.began = now
	q.waiting = append(q.waiting[:0], q.waiting[q.batch:]...)
	return buffer[:q.batch]
}

// End records the end of the running write. rest holds the bytes that the driver did not accept. They go
// back to the front of the queue.
func (q *Queue) End(rest []byte, s line.Settings, now time.Time) {
	if q.batch == 0 {
		return // Purge was called during the write
	}
	if q.sentBy.Before(q.began) {
		q.sentBy = q.began
	}
	const mostBits = 12 // bits in the longest character: 1 start, 8 data, 1 parity and 2 stop bits
	character := mostBits * time.Second / time.Duration(max(s.Baud, 1))
	q.sentBy = q.sentBy.Add(time.Duration(q.batch-len(rest)) * character)
	if latest := now.Add(chipSize * character); q.sentBy.After(latest) { // a native USB device ignores the baud rate
		q.sentBy = latest
	}
	q.batch = 0
	if len(rest) > 0 {
		q.waiting = slices.Concat(rest, q.waiting)
	}
}

// IsSent reports whether the queue is empty, and the chip has had enough time to send its own buffer.
// That time is estimated, because no Windows call reports the chip's state for all drivers.
func (q *Queue) IsSent(now time.Time) bool { return q.Len() == 0 && !now.Before(q.sentBy) }

// Purge drops all bytes. The caller must cancel the running write.
func (q *Queue) Purge() { *q = Queue{waiting: q.waiting[:0]} }
