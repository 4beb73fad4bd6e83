package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// Sink is where a session delivers received bytes and controls: a port, a PTY, a TCP client,
// a console. TryWrite writes what fits now, without blocking. Write blocks until it has
// written everything, or until the deadline. A link never calls two methods at the same time,
// except SetWriteDeadline.
type Sink interface {
	io.Writer
	TryWrite(p []byte) (int, error)
	SetWriteDeadline(t time.Time) error
	// Apply carries out a control. It may block until the device has sent the bytes written
	// before, or until ctx is done.
	Apply(ctx context.Context, c session.Control)
	// Purge drops bytes that the local side buffers. bits are session.PurgeReceive and
	// PurgeTransmit. It does not block.
	Purge(bits uint64)
}

// ArrivalObserver is a Sink that also sees each control when it arrives. That may be long
// before Apply, which waits for the bytes before the control. It does not block.
type ArrivalObserver interface {
	ControlArrived(c session.Control)
}

// drainChunk is how many bytes the drainer gives to a blocking Write at once. A purge or a
// kick cannot take them back.
const drainChunk = 4096

// outlet delivers received bytes and controls to the local side, in order. While the local
// side keeps up, deliver writes directly. Bytes that do not fit wait in a queue, which the
// session's window bounds. A goroutine, the drainer, empties the queue and then ends. stop
// ends it earlier and joins it.
//
// A place is one byte or one control, as in package session.
type outlet struct {
	sink Sink
	// delivered is called with the number of places that were delivered. mu is not held.
	delivered func(n int)
	// applied replaces delivered when the peer waits for the ACK. That is so after a control, and
	// after a purge has interrupted a write.
	applied func(n int)
	// purge calls receivePurged after the local side has dropped its input. mu is not held.
	receivePurged func()

	mu           sync.Mutex
	bytes        []byte // queue; the first head bytes are delivered already
	head         int
	pushed       uint64   // how many bytes were ever queued
	writeEnds    []uint64 // values of pushed where writes of the peer end, ascending; not all
	atWriteEnd   bool     // the last bytes that the drainer took end a write
	controls     []queuedControl
	unapplied    int  // controls of the peer that were not applied yet
	controlSpan  int  // how many places controls count for, until they are applied
	applying     bool // the drainer applies a control
	droppedAfter int  // bytes dropped after that control; they count once it is applied
	draining     bool // the drainer runs
	stopped      bool
	writing      bool // the drainer writes bytes
	purged       bool // a purge has dropped the bytes that the drainer writes
	suspended    bool // no more bytes are delivered, see suspend
	failed       bool // the local side accepts nothing any more
	drained      sync.WaitGroup
	written      sync.Cond // signals that purged is false again
	staleUntil   uint64    // deliver drops bytes until the peer has acknowledged this offset

	interrupt context.CancelFunc // ends an Apply of the drainer
}

// queuedControl is a control that is applied before the byte with number at.
type queuedControl struct {
	at      uint64
	span    int  // how many places it counts for: itself, and dropped bytes after it
	skipped bool // it is a gap that stands for a SKIP
	c       session.Control
}

// maxQueued bounds the waiting controls, gaps for skipped bytes included. There can be one
// such gap for each broken stream, while the local side accepts nothing.
const maxQueued = 16 * session.MaxControls

// errFlood ends a session whose peer sends more controls than the protocol allows.
var errFlood = fmt.Errorf("%w: more than %d unacknowledged controls", session.ErrProtocol, session.MaxControls)

// deliver delivers p, the data of one frame, or queues a copy. It never blocks. The peer had
// acknowledged everything before offset acknowledged when it sent p.
func (o *outlet) deliver(p []byte, acknowledged uint64) {
	o.mu.Lock()
	if o.stopped || o.failed {
		o.mu.Unlock()
		return
	}
	if acknowledged < o.staleUntil {
		o.push(p)
		o.discardAndUnlock()
		return
	}
	n := 0
	if !o.draining {
		var err error
		n, err = o.sink.TryWrite(p)
		if err != nil {
			o.failed = true // whoever reads the local side gets an error too, and ends the use
		}
	}
	if n < len(p) && !o.failed {
		o.push(p[n:])
		o.startDrainer()
	}
	o.mu.Unlock()
	if n > 0 {
		o.delivered(n)
	}
}

// control queues c, to be applied after the bytes before it. It never blocks. errFlood: the
// peer has sent too many controls.
func (o *outlet) control(c session.Control) error {
	if c.Kind == session.KindPurge {
		o.purge(c)
		return nil
	}
	return o.queue(queuedControl{span: 1, c: c})
}

// skip queues a gap of n bytes, which the peer dropped as too old.
func (o *outlet) skip(n int) error {
	return o.queue(queuedControl{span: n, skipped: true, c: session.Control{Kind: session.KindGap, Lost: uint64(n)}})
}

func (o *outlet) queue(c queuedControl) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.stopped || o.failed {
		return nil
	}
	c.at = o.pushed
	o.controlSpan += c.span
	if c.skipped && len(o.controls) > 0 {
		last := &o.controls[len(o.controls)-1]
		if last.skipped && last.at == c.at {
			last.span += c.span
			last.c.Lost += c.c.Lost
			return nil
		}
	}
	if !c.skipped {
		o.unapplied++
	}
	if o.unapplied > session.MaxControls || len(o.controls) >= maxQueued {
		return errFlood
	}
	o.controls = append(o.controls, c)
	o.startDrainer()
	return nil
}

// purge drops bytes at once, without waiting for its turn. Other controls stay in the queue.
func (o *outlet) purge(c session.Control) {
	drops := c.Bits&session.PurgeTransmit != 0
	o.mu.Lock() // until all is dropped, so that no queued control is applied in between
	if drops {
		o.dropWrite()
	}
	if !o.stopped {
		o.sink.Purge(c.Bits)
	}
	if drops {
		o.discardAndUnlock()
	} else {
		o.mu.Unlock()
	}
	if c.Bits&session.PurgeReceive != 0 {
		o.receivePurged()
	}
	o.applied(1)
}

// dropWrite makes the drainer drop the rest of the bytes that it writes. mu is held.
func (o *outlet) dropWrite() {
	if o.writing && !o.stopped {
		o.purged = true
		_ = o.sink.SetWriteDeadline(time.Unix(1, 0)) // long ago: Write returns at once
	}
}

// discardUntil is Link.DiscardUntil.
func (o *outlet) discardUntil(offset uint64) {
	o.mu.Lock()
	o.staleUntil = max(o.staleUntil, offset)
	o.dropWrite()
	o.discardAndUnlock()
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.purged {
		o.written.Wait()
	}
}

// discard drops the queued bytes and returns how many. They count as delivered. Dropped bytes
// after a queued control count only once it is applied: an ACK covers everything before its
// offset, so counting them earlier would acknowledge the control. Then the peer could send
// more controls than may wait here.
func (o *outlet) discard() int {
	o.mu.Lock()
	return o.discardAndUnlock()
}

// discardAndUnlock is discard for a caller that holds mu. It unlocks mu before it calls delivered.
func (o *outlet) discardAndUnlock() int {
	waiting := len(o.bytes) - o.head
	last := o.pushed // end of the bytes that belong to no control yet
	start := last - uint64(waiting)
	for i := len(o.controls) - 1; i >= 0; i-- {
		c := &o.controls[i]
		dropped := int(last - c.at)
		c.span += dropped
		o.controlSpan += dropped
		last = c.at
		c.at = start
	}
	dropped := int(last - start)
	if o.applying {
		o.droppedAfter += dropped
		o.controlSpan += dropped
		dropped = 0
	}
	o.bytes = o.bytes[:0]
	o.head = 0
	o.writeEnds = o.writeEnds[:0]
	o.pushed = start
	o.mu.Unlock()
	if dropped > 0 {
		o.delivered(dropped)
	}
	return waiting
}

func (o *outlet) push(p []byte) {
	if o.head > 0 && len(o.bytes)+len(p) > cap(o.bytes) {
		o.bytes = o.bytes[:copy(o.bytes, o.bytes[o.head:])]
		o.head = 0
	}
	start := o.pushed - uint64(len(o.bytes)-o.head)
	o.bytes = append(o.bytes, p...)
	o.pushed += uint64(len(p))
	if i := len(o.writeEnds) - 1; i >= 0 {
		if i > 0 {
			start = o.writeEnds[i-1]
		}
		if o.pushed-start <= drainChunk { // small writes count as one
			o.writeEnds[i] = o.pushed
			return
		}
	}
	o.writeEnds = append(o.writeEnds, o.pushed)
}

// startDrainer starts the drainer, if it does not run. mu is held.
func (o *outlet) startDrainer() {
	if !o.draining {
		o.draining = true
		ctx, cancel := context.WithCancel(context.Background())
		o.interrupt = cancel
		o.drained.Go(func() {
			defer cancel()
			o.run(ctx)
		})
	}
}

func (o *outlet) run(ctx context.Context) {
	chunk := make([]byte, drainChunk)
	for {
		n, c, ok := o.dequeue(chunk)
		if !ok {
			return
		}
		if n == 0 {
			o.sink.Apply(ctx, c.c)
			o.mu.Lock()
			span := c.span + o.droppedAfter
			o.applying = false
			o.droppedAfter = 0
			o.controlSpan -= span
			if !c.skipped {
				o.unapplied--
			}
			o.mu.Unlock()
			o.applied(span)
			continue
		}
		wanted := n
		n, err := o.sink.Write(chunk[:n])
		o.mu.Lock()
		o.writing = false
		count := o.delivered
		if o.purged {
			o.purged = false
			o.written.Broadcast()
			count = o.applied // the peer waits for the purge's ACK, which also covers these bytes
			if !o.stopped && !o.suspended {
				_ = o.sink.SetWriteDeadline(time.Time{})
			}
			if errors.Is(err, os.ErrDeadlineExceeded) {
				n, err = wanted, nil
			}
		}
		if err != nil && !o.stopped {
			o.failed = true
		}
		o.mu.Unlock()
		if n > 0 {
			count(n)
		}
	}
}

// dequeue copies the next queued bytes to chunk and returns their number. If a control is next,
// it returns 0 and the control. It returns false when the drainer has to end.
func (o *outlet) dequeue(chunk []byte) (int, queuedControl, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	waiting := len(o.bytes) - o.head
	bytesFirst := waiting > 0 && (len(o.controls) == 0 || o.controls[0].at > o.pushed-uint64(waiting))
	isEmpty := waiting == 0 && len(o.controls) == 0
	mustStop := o.stopped || o.failed || (o.suspended && bytesFirst)
	if mustStop || isEmpty {
		o.draining = false
		o.bytes = nil
		o.head = 0
		o.controls = nil
		o.writeEnds = nil
		return 0, queuedControl{}, false
	}
	if len(o.controls) > 0 {
		until := int(o.controls[0].at - (o.pushed - uint64(waiting)))
		if until == 0 {
			c := o.controls[0]
			o.controls = o.controls[1:]
			o.applying = true
			return 0, c, true
		}
		waiting = min(waiting, until)
	}
	from := o.pushed - uint64(len(o.bytes)-o.head)
	o.atWriteEnd = false
	limit := from + uint64(min(waiting, len(chunk)))
	for len(o.writeEnds) > 0 && o.writeEnds[0] <= limit {
		o.atWriteEnd = true
		waiting = int(o.writeEnds[0] - from)
		o.writeEnds = o.writeEnds[1:]
	}
	n := copy(chunk, o.bytes[o.head:o.head+waiting])
	o.head += n
	o.writing = true
	return n, queuedControl{}, true
}

// isWhole reports whether the delivered bytes end where a write of the peer ends.
func (o *outlet) isWhole() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.atWriteEnd || len(o.bytes) == o.head
}

// stop drops the queue and joins the drainer. After it returns, nothing is written to the
// local side.
func (o *outlet) stop() {
	o.mu.Lock()
	o.stopped = true
	waiting := o.draining
	o.mu.Unlock()
	if waiting {
		o.interrupt()
		_ = o.sink.SetWriteDeadline(time.Unix(1, 0)) // long ago: Write returns at once
		o.drained.Wait()
		_ = o.sink.SetWriteDeadline(time.Time{})
	}
}

// waiting is how many bytes are queued.
func (o *outlet) waiting() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.bytes) - o.head
}
