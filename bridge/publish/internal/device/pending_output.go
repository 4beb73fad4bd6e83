package device

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// pendingOutput decides whether the bytes in a writer's session may continue on a new port. They may not if their
// program has exited, and so cannot react, in two cases:
//
//   - The old port has lost some of its bytes. The device would get the end of a job without the middle.
//   - They have waited session.ExitWait for a printer. One that is switched on much later must not start heating.
//     That includes an outage of the network in which they may have waited on their program's host.
//
// Nor may they after session.KindNeedsPower, if the device may have lost power.
//
// The zero value is ready for use. It is safe for concurrent use, and acquires no other lock.
type pendingOutput struct {
	isObsolete atomic.Bool // all remaining bytes must be dropped
	needsPower atomic.Bool // the consumer has sent session.KindNeedsPower
	hasHole    atomic.Bool // the last port has lost some of the program's bytes

	mu           sync.Mutex
	waitingSince time.Time     // since when the oldest bytes have waited for the port; zero if none are waiting
	delay        time.Duration // how old those bytes may have been when they arrived
	// The session's last outage has lasted from silentSince until resumedAt. Both are zero if there was none.
	silentSince, resumedAt time.Time
}

// resendTime is how long after a resume the bytes that arrive may still be those of the outage.
const resendTime = 5 * time.Second

// resumed records that the session continues on a new stream, after nothing had arrived for the time silence.
func (o *pendingOutput) resumed(silence time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()

	now := time.Now()
	if since := now.Add(-silence); since.After(o.resumedAt.Add(resendTime)) { // otherwise the last outage continues
		o.silentSince = since
	}
	o.resumedAt = now
}

// beginWrite records that bytes are waiting for the port, unless earlier ones already are.
func (o *pendingOutput) beginWrite() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.waitingSince.IsZero() {
		return
	}

	o.waitingSince, o.delay = time.Now(), 0
	if time.Since(o.resumedAt) < resendTime {
		o.delay = time.Since(o.silentSince)
	}
}

// endWrite records that those bytes were written or dropped.
func (o *pendingOutput) endWrite() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waitingSince = time.Time{}
}

// waited returns how long the oldest bytes have waited for the port, or 0 if none are waiting.
func (o *pendingOutput) waited() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.waitingSince.IsZero() {
		return 0
	}
	return time.Since(o.waitingSince)
}

// isLate reports whether the oldest bytes may have been written session.ExitWait ago.
func (o *pendingOutput) isLate() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.waitingSince.IsZero() && time.Since(o.waitingSince)+o.delay >= session.ExitWait
}

// portReturns makes the decision, before the new port accepts any byte.
func (o *pendingOutput) portReturns(hasExited, isPrinter bool) {
	hasHole := o.hasHole.Swap(false)
	if hasExited && (hasHole || (isPrinter && o.isLate())) {
		o.isObsolete.Store(true)
	}
}

const (
	// backedUpAfter is how long a write must have been blocked to show that a tty's buffers are full.
	backedUpAfter = 100 * time.Millisecond
	// maxTTYBuffer is the most bytes that those buffers hold. A PTY has the largest.
	maxTTYBuffer = 68 << 10
)

// uncountedBytes returns how many bytes a lost tty may still have had, although its driver has reported none. Not every
// driver counts them, but a write blocks only while the buffers are full.
func (c *core) uncountedBytes() uint64 {
	isBackedUp := slices.ContainsFunc(c.leases.all(), func(l *lease) bool { return l.program.output.waited() >= backedUpAfter })
	if !isBackedUp || c.spec().isGateway() {
		return 0
	}
	return min(c.toPort.Load(), maxTTYBuffer)
}

// noteHoles records which programs have written any of the last unsent bytes, which were lost with the port.
func (c *core) noteHoles(unsent uint64) {
	written := c.toPort.Load()
	sent := written - min(written, unsent)
	for _, l := range c.leases.all() {
		l.program.output.hasHole.Store(l.program.wroteUntil.Load() > sent)
	}
}

// reportAway tells l's consumer that the device is unavailable, and so may have lost power.
func (l *lease) reportAway(why string) {
	l.link.OfferControl(session.Control{Kind: session.KindPort, Bits: session.PortAway, Text: clip(why)})
	if output := &l.program.output; output.needsPower.Load() {
		output.isObsolete.Store(true)
	}
}

// reportGatewayRestart tells the consumers that need to know that the gateway may have lost power. After a quick
// reboot, it has never counted as unavailable.
func (c *core) reportGatewayRestart() {
	for _, l := range c.leases.all() {
		if output := &l.program.output; output.needsPower.Load() && !output.isObsolete.Load() {
			l.reportAway("the gateway may have restarted")
		}
	}
}

// markObsoleteOutput decides for each writer whether it continues on the port that has just been opened.
func (c *core) markObsoleteOutput() {
	for _, l := range c.leases.all() {
		l.program.output.portReturns(l.program.hasClosed.Load(), c.spec().isPrinter())
	}
}
