// Package logqueue keeps a daemon running when the reader of its log stalls or goes away, as Docker's log
// drivers can. Lines wait in a bounded queue. Those that do not fit, or cannot be written, are dropped and counted.
//
// One goroutine writes while there are lines. Flush waits for that goroutine, but gives up if a write is stuck.
package logqueue

import (
	"bytes"
	"io"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

const (
	// maxQueued is the size limit of the queue, in bytes. It is enough for several thousand lines.
	maxQueued = 512 << 10
	// flushTimeout is how long a stalled log may delay the exit.
	flushTimeout = 2 * time.Second
)

// Queue is a writer that never blocks or fails. Each Write must be whole lines. It is safe for concurrent use.
type Queue struct {
	out io.Writer

	mu      sync.Mutex
	lines   [][]byte
	size    int           // bytes that are queued or being written
	dropped uint64        // lines dropped since the last report
	drained chan struct{} // closed when the writing goroutine ends; nil if none is running
	logger  *slog.Logger
}

// New returns a queue in front of out. If out is standard error, the process survives SIGPIPE from then on, and
// libraries that use package log write to the queue too.
func New(out io.Writer) *Queue {
	q := &Queue{out: out, logger: slog.New(slog.DiscardHandler)}
	if out == os.Stderr {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // not signal.Ignore, which child processes would inherit
		log.SetOutput(q)
	}
	return q
}

// ReportTo sets the logger that gets the number of dropped lines once the log has caught up. It may write to q.
func (q *Queue) ReportTo(logger *slog.Logger) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.logger = logger
}

// Dropped returns how many lines were dropped since the log last caught up.
func (q *Queue) Dropped() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// Write queues a copy of the line, or drops it.
func (q *Queue) Write(line []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.size+len(line) > maxQueued {
		q.dropped++
		return len(line), nil
	}
	q.lines = append(q.lines, bytes.Clone(line))
	q.size += len(line)
	if q.drained == nil {
		q.drained = make(chan struct{})
		go q.drain()
	}
	return len(line), nil
}

func (q *Queue) drain() {
	for lines := q.dequeueAll(); len(lines) > 0; lines = q.dequeueAll() {
		for _, line := range lines {
			_, err := q.out.Write(line)
			if dropped, logger := q.recordWrite(line, err); dropped > 0 {
				logger.Warn("log lines were dropped because the log could not be written", "omitted", dropped)
			}
		}
	}
}

// dequeueAll removes and returns all queued lines. If it returns none, drain must exit.
func (q *Queue) dequeueAll() (lines [][]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	lines, q.lines = q.lines, nil
	if len(lines) == 0 {
		close(q.drained)
		q.drained = nil
	}
	return lines
}

// recordWrite updates the counters after a line was written. If the log has caught up, it returns the
// number of dropped lines to report.
func (q *Queue) recordWrite(line []byte, err error) (dropped uint64, logger *slog.Logger) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.size -= len(line)
	if err != nil {
		q.dropped++
	} else if q.size == 0 {
		dropped, q.dropped = q.dropped, 0
	}
	return dropped, q.logger
}

// Flush waits until the queue is empty, for at most 2 seconds. On a nil Queue it does nothing.
func (q *Queue) Flush() {
	if q == nil {
		return
	}
	q.mu.Lock()
	drained := q.drained
	q.mu.Unlock()
	if drained != nil {
		select {
		case <-drained:
		case <-time.After(flushTimeout):
		}
	}
}
