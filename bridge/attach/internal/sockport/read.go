package sockport

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/session"
)

// readQueue holds the reads of a client that does not have the device yet.
type readQueue struct {
	reads []queuedRead
	size  int   // the number of bytes in reads
	err   error // the error that follows reads, or nil
}

type queuedRead struct {
	data    []byte
	written age.Stamp
}

func (q *readQueue) isFull() bool {
	return q.size >= age.MaxQueuedBytes || len(q.reads) >= age.MaxQueuedReads
}

// Await waits for the client's first bytes. It returns nil when they arrive, or when the duration silent
// has passed. It fails if the client closes the connection or is a browser. The bytes are kept for Read.
func (c *Conn) Await(silent time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), silent)
	defer cancel()
	return c.AwaitUntil(ctx)
}

// AwaitUntil is like Await, but waits until ctx is done instead of for a fixed time.
func (c *Conn) AwaitUntil(ctx context.Context) error {
	isSilent := func() bool { return c.queue.size == 0 && c.queue.err == nil }
	buf := make([]byte, session.MaxData)
	if isSilent() {
		stop := c.interruptAt(ctx)
		c.readIntoQueue(buf)
		stop()
	}

	// A timeout does not prove that the client was silent. On a busy host, the timeout can be reported
	// even though bytes or a close have arrived.
	if isSilent() && c.isReadable() {
		c.readIntoQueue(buf)
	}

	if c.queue.size > 0 {
		return nil
	}
	return c.queue.err
}

// ReadAhead reads the client's bytes into a queue for Read, so that each write keeps its own stamp. It returns nil
// when ctx is done or the queue is full, and otherwise the error that has ended the connection.
func (c *Conn) ReadAhead(ctx context.Context) error {
	defer c.interruptAt(ctx)()

	buf := make([]byte, session.MaxData)
	for ctx.Err() == nil && c.queue.err == nil && !c.queue.isFull() {
		c.readIntoQueue(buf)
	}
	return c.queue.err
}

// StartReadAhead runs ReadAhead on a new goroutine. The caller must call stop before it reads.
func (c *Conn) StartReadAhead() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = c.ReadAhead(ctx) // Read returns the error too
	}()

	return func() {
		cancel()
		<-done
	}
}

// HasOnlyStaleBytes reports whether the client has closed its connection, and even its last bytes are older than limit.
func (c *Conn) HasOnlyStaleBytes(limit time.Duration) bool {
	if !c.HasClosed() {
		return false
	}

	hasReadAll := c.ReadAhead(context.Background()) != nil // does not block after a close
	reads := c.queue.reads
	return hasReadAll && len(reads) > 0 && reads[len(reads)-1].written.UnexcusedAge() > limit
}

// SinceLastBytes returns how long ago the last of the bytes arrived that were read ahead, or 0 if there are none.
func (c *Conn) SinceLastBytes() time.Duration {
	reads := c.queue.reads
	if len(reads) == 0 {
		return 0
	}
	return time.Since(reads[len(reads)-1].written.ReadAt())
}

// Close implements net.Conn. Read still returns the bytes that were read ahead.
func (c *Conn) Close() error {
	c.closing.Do(func() {
		if !c.exit.isHandedOver.Load() {
			c.unreadAtClose = c.unread()
		}
		c.prepareClose()
	})
	return c.socket.Close()
}

// Discard closes the connection. It returns the bytes that Read has not returned: those that were read ahead, and
// the number of the others. A browser's bytes do not count.
func (c *Conn) Discard() (queued []byte, unread int) {
	_ = c.Close()
	if c.isBrowser {
		return nil, 0
	}
	return c.Queued(), c.unreadAtClose
}

// Queued returns a copy of the bytes that were read ahead.
func (c *Conn) Queued() (all []byte) {
	for _, r := range c.queue.reads {
		all = append(all, r.data...)
	}
	return all
}

// interruptAt makes reads time out once ctx is done, until stop is called.
func (c *Conn) interruptAt(ctx context.Context) (stop func()) {
	interrupted := make(chan struct{})
	cancel := context.AfterFunc(ctx, func() {
		_ = c.SetReadDeadline(time.Unix(1, 0)) // a deadline in the past
		close(interrupted)
	})

	return func() {
		if !cancel() {
			<-interrupted
			_ = c.SetReadDeadline(time.Time{})
		}
	}
}

// readIntoQueue reads once, with the help of buf, and queues the result unless the read was interrupted.
func (c *Conn) readIntoQueue(buf []byte) {
	n, written, err := c.readSocket(buf)
	if n > 0 {
		c.queue.reads = append(c.queue.reads, queuedRead{bytes.Clone(buf[:n]), written})
		c.queue.size += n
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		c.queue.err = err
	}
}

// Read returns errBrowser and no bytes as soon as the client is certainly a browser.
func (c *Conn) Read(p []byte) (int, error) {
	n, _, err := c.ReadStamped(p)
	return n, err
}

// ReadStamped is like Read, and also returns the earliest time at which the client can have sent the bytes.
func (c *Conn) ReadStamped(p []byte) (n int, written age.Stamp, err error) {
	q := &c.queue
	if len(q.reads) == 0 {
		q.reads = nil
		if q.err != nil {
			return 0, age.Stamp{}, q.err
		}
		if c.IsInterrupted() { // ReadAhead may have cleared the deadline
			return 0, age.Stamp{}, errInterrupted
		}
		return c.readSocket(p)
	}

	first := &q.reads[0]
	n = copy(p, first.data)
	first.data = first.data[n:]
	q.size -= n
	if len(first.data) == 0 {
		q.reads = q.reads[1:]
	}
	return n, first.written, nil
}

func (c *Conn) readSocket(p []byte) (n int, written age.Stamp, err error) {
	c.source.BeginRead()
	if c.sentData.Load() {
		err = c.awaitInput()
	} else {
		err = c.peek()
	}
	written = c.source.EndRead()
	if err != nil {
		return 0, written, err
	}

	n, err = c.socket.Read(p)
	c.source.Count(n)

	_, isTCP := c.LocalAddr().(*net.TCPAddr) // web pages cannot reach UNIX sockets
	if isTCP && c.browser.detect(p[:n]) {
		c.isBrowser = true
		return 0, written, errBrowser
	}
	return n, written, err
}

// peek waits until the connection is readable, and sets sentData if bytes are available.
func (c *Conn) peek() error {
	hasBytes, err := c.awaitReadable()
	if hasBytes {
		c.noteFirstData()
	}
	return err
}
