package device

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// pendingOutput decides whether the bytes in a writer's session may continue on a new port. They may not if their
// program has exited, and so cannot react, in two cases:
//
//   - The old port has lost some of its bytes. The device would get the end of a job without the middle.
//   - They have waited session.DefaultHold for a printer. One that is switched on much later must not start heating.
//
// The zero value is ready for use. It is safe for concurrent use, and acquires no other lock.
type pendingOutput struct {
	isObsolete atomic.Bool // all remaining bytes must be dropped

	mu           sync.Mutex
	waitingSince time.Time // since when the oldest bytes have waited for the port; zero if none are waiting
	hasHole      bool      // the last port has lost some of the program's bytes
}

// beginWrite records that bytes are waiting for the port, unless earlier ones already are.
func (o *pendingOutput) beginWrite() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.waitingSince.IsZero() {
		o.waitingSince = time.Now()
	}
}

// endWrite records that those bytes were written or dropped.
func (o *pendingOutput) endWrite() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waitingSince = time.Time{}
}

// portLost records the loss of a port to which the program has written. hasUnsent says that the port still had some of
// those bytes. Bytes wait for a tty only while its buffers are full, and not every driver counts what is in them.
func (o *pendingOutput) portLost(hasUnsent, isTTY bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.hasHole = hasUnsent || (isTTY && !o.waitingSince.IsZero())
}

// portReturns makes the decision, before the new port accepts any byte.
func (o *pendingOutput) portReturns(hasExited, isPrinter bool) {
	o.mu.Lock()
	defer o.mu.Unlock()

	isLate := !o.waitingSince.IsZero() && time.Since(o.waitingSince) >= session.DefaultHold
	if hasExited && (o.hasHole || (isPrinter && isLate)) {
		o.isObsolete.Store(true)
	}
	o.hasHole = false
}

// noteHoles tells the writers that the port was lost before it had certainly sent its last unsent bytes.
func (c *core) noteHoles(unsent uint64) {
	written := c.toPort.Load()
	sent := written - min(written, unsent)
	for _, l := range c.leases.all() {
		if wroteUntil := l.program.wroteUntil.Load(); wroteUntil > 0 {
			l.program.output.portLost(unsent > 0 && wroteUntil > sent, !c.spec().isGateway())
		}
	}
}

// markObsoleteOutput decides for each writer whether it continues on the port that has just been opened.
func (c *core) markObsoleteOutput() {
	for _, l := range c.leases.all() {
		l.program.output.portReturns(l.program.hasClosed.Load(), c.spec().takesJobs())
	}
}
