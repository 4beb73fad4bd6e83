package wincom

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
)

const (
	// QueueSize is how many bytes wait for the driver at most, as for a tty of Linux.
	QueueSize = 4096
	// leastBatch is the size of the longest Modbus frame, which must have no pause.
	leastBatch = 256
	// chipSize is the largest buffer that a usual USB chip has for sending, in bytes.
	chipSize = 512
)

// Queue has the bytes that a port has taken and its driver has not sent. A driver of Windows has no such
// buffer: a write lasts until the bytes have left it. The zero value is empty. It is not safe for concurrent use.
type Queue struct {
	waiting []byte
	batch   int       // the size of the write that runs
	began   time.Time // of that write
	sentBy  time.Time // when the chip will have sent all batches that are done
}

// Add takes as many bytes as fit, and returns their number.
func (q *Queue) Add(p []byte) int {
	n := min(len(p), QueueSize-q.Len())
	q.waiting = append(q.waiting, p[:n]...)
	return n
}

// Len returns how many bytes wait, or are being written.
func (q *Queue) Len() int { return len(q.waiting) + q.batch }

// Begin moves the bytes for the next write to the start of buffer, which holds QueueSize, and returns them.
// They take about 0.1 s of the line, so that Len shows progress.
func (q *Queue) Begin(buffer []byte, s line.Settings, now time.Time) []byte {
	q.batch = copy(buffer[:min(max(s.Baud/100, leastBatch), QueueSize)], q.waiting)
	q.began = now
	q.waiting = append(q.waiting[:0], q.waiting[q.batch:]...)
	return buffer[:q.batch]
}

// End notes the end of the write. The driver has not taken rest, so that comes first in the next one.
func (q *Queue) End(rest []byte, s line.Settings, now time.Time) {
	if q.batch == 0 {
		return // purged
	}
	if q.sentBy.Before(q.began) {
		q.sentBy = q.began
	}
	const mostBits = 12 // of a character: start, 8, parity, and 2 to stop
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

// IsSent reports whether the queue is empty, and the chip has had the time to send its own buffer. No call of
// Windows tells the latter for all drivers.
func (q *Queue) IsSent(now time.Time) bool { return q.Len() == 0 && !now.Before(q.sentBy) }

// Purge drops all bytes. The caller cancels the write that runs.
func (q *Queue) Purge() { *q = Queue{waiting: q.waiting[:0]} }
