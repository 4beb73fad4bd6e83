package console

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

// maxBacklog is the maximum number of typed bytes that may wait in the backlog.
const maxBacklog = 1_000_000

// backlog queues typed bytes until the pacer lets them through. It allows the console to keep reading the
// terminal during a long paste, and so to see an escape key that is typed after the paste. A nil backlog is
// always empty. One goroutine calls run; the other methods are safe for concurrent use.
type backlog struct {
	pacer *pacer
	show  func(text string) // shows a message
	sent  func(n int)       // counts sent bytes
	lost  func(n int)       // counts bytes that the device did not accept
	added chan struct{}     // capacity 1

	writing sync.Mutex // held from removing a piece from waiting until the port has accepted it

	mu      sync.Mutex
	waiting []byte
	reads   []typedRead // divides waiting into the reads that it came from
	isFull  bool        // add discards input until waiting is empty, so that the device gets no text with a gap in it
}

// typedRead describes the bytes from one read of the terminal.
type typedRead struct {
	size    int
	typedAt time.Time
}

// add queues typed bytes, and does not wait for the device. A Ctrl-C that arrives alone first discards the
// queued bytes. A Ctrl-C among other bytes is treated as part of a paste.
func (b *backlog) add(p []byte, typedAt time.Time) {
	if len(p) == 1 && p[0] == ctrlC {
		b.stop()
	}
	b.mu.Lock()
	wasFull := b.isFull && len(b.waiting) > 0
	isFull := wasFull || len(b.waiting)+len(p) > maxBacklog
	if !isFull && len(p) > 0 {
		b.reads = append(b.reads, typedRead{len(p), typedAt})
		b.waiting = append(b.waiting, p...)
	}
	b.isFull = isFull
	b.mu.Unlock()
	if isFull && !wasFull {
		b.show(fmt.Sprintf("%s still queued; discarding what you type until the queue is empty or you press Ctrl-C", output.Size(maxBacklog)))
	}
	chans.Signal(b.added)
}

// discard empties the backlog, and returns how many bytes it had.
func (b *backlog) discard() int {
	if b == nil {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	n := len(b.waiting)
	b.waiting = nil
	b.reads = nil
	return n
}

// stop empties the backlog, and tells the user if it had bytes.
func (b *backlog) stop() {
	if n := b.discard(); n > 0 {
		b.show(fmt.Sprintf("stopped: %s that you typed were not sent", output.Size(uint64(n))))
	}
}

// busy reports whether any bytes are queued. If it returns false, the port has accepted all typed bytes, so a
// command cannot overtake them.
func (b *backlog) busy() bool {
	if b == nil {
		return false
	}
	if _, ok := b.first(); ok {
		return true
	}
	b.writing.Lock() // waits for the last piece
	defer b.writing.Unlock()
	return false
}

// first returns the next byte.
func (b *backlog) first() (next byte, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.waiting) == 0 {
		return 0, false
	}
	return b.waiting[0], true
}

// run sends the bytes until ctx is done.
func (b *backlog) run(ctx context.Context) {
	for ctx.Err() == nil {
		next, ok := b.first()
		if !ok {
			chans.Wait(ctx, b.added)
		} else if b.pacer.await(ctx, next) == nil {
			b.writePiece()
		}
	}
}

// writePiece sends the bytes up to the next pause. If the device does not accept them, the rest of the backlog
// is discarded too, because a board that has just restarted must not get the second half of a paste.
func (b *backlog) writePiece() {
	b.writing.Lock()
	defer b.writing.Unlock()

	piece, typedAt := b.takePiece()
	n, err := b.pacer.writePiece(piece, typedAt)
	b.sent(n)
	if err != nil {
		b.lost(len(piece) - n + b.discard())
	}
}

// takePiece removes the bytes up to the next pause. There are none if the backlog has just been discarded.
func (b *backlog) takePiece() (piece []byte, typedAt time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.reads) == 0 {
		return nil, time.Now()
	}

	first := &b.reads[0]
	piece = b.pacer.firstPiece(b.waiting[:first.size], first.typedAt)
	b.waiting = b.waiting[len(piece):]
	first.size -= len(piece)
	if first.size == 0 {
		b.reads = b.reads[1:]
	}
	return piece, first.typedAt
}
