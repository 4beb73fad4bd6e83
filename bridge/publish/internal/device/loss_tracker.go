package device

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// lossTracker tracks the data that a session has lost. A loss stays in the tracker until the consumer has acknowledged
// the control that reports it. core.end closes the tracker, whatever ends the session. The session that replaces
// it then reports the remaining losses.
type lossTracker struct {
	gaps          atomic.Int64  // number of gaps, in both directions
	lost          atomic.Uint64 // number of bytes in these gaps
	deliveredUpTo atomic.Uint64 // value of core.fromPort after the last delivery to the role
	missed        atomic.Uint64 // bytes that the role has dropped and not yet reported to the consumer
	opens         atomic.Int64  // value of core.opens that the consumer knows about
	// isContinued is true if this session replaces an ended one, and must report an exact count of the bytes that
	// the device has sent in between.
	isContinued bool
	// isAbandoned is true if the consumer gave up the session during an outage. Such an end is not orderly.
	isAbandoned atomic.Bool

	mu      sync.Mutex // guards notices; acquired before the link's lock
	notices []lossNotice
}

// lossNotice is a KindGap or KindLoss control that the consumer has not acknowledged.
type lossNotice struct {
	session.Control
	end uint64 // session offset after the control, or notQueued if the session had no room for it
}

const notQueued = math.MaxUint64

// notifyLoss sends a KindGap or KindLoss control to the consumer. If the session has no room for it, its count is
// added to the next control of the same kind.
func (l *lease) notifyLoss(c session.Control) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, acked := l.link.Offsets()
	l.notices = slices.DeleteFunc(l.notices, func(n lossNotice) bool {
		joins := n.end == notQueued && n.Kind == c.Kind
		if joins {
			c.Lost += n.Lost
			c.Unknown = c.Unknown || n.Unknown
			if c.Kind == session.KindLoss {
				c.Bits &= n.Bits // link.LossAnswered must hold for all the bytes
			}
		}
		return joins || n.end <= acked
	})
	end, _ := l.link.Place(c) // end is 0 if there is no room or the session has ended
	end = cmp.Or(end, notQueued)
	l.notices = append(l.notices, lossNotice{c, end})
	l.link.FlushSoon()
}

// countLost counts a gap of n bytes and reports it as an incident. n is 0 if the size is unknown.
func (l *lease) countLost(d incident.Direction, n uint64) {
	l.report(incident.Lost(d, n, ""))
	l.gaps.Add(1)
	l.lost.Add(n)
}

// notifyLostWrite counts n bytes from the consumer that may not have reached the device, and notifies the
// consumer.
func (l *lease) notifyLostWrite(n uint64) {
	l.countLost(incident.ToDevice, n)
	l.notifyLoss(session.Control{Kind: session.KindLoss, Lost: n})
}

// losses returns the session's number of gaps and lost bytes.
func (l *lease) losses() Totals {
	stats, _ := l.link.View()
	return Totals{Gaps: int(l.gaps.Load()) + stats.StaleGaps, Lost: l.lost.Load() + stats.Stale}
}

// deliver passes bytes from the device to the role. total is the value of core.fromPort including p. Only the pump
// calls deliver.
func (l *lease) deliver(p []byte, total uint64) {
	before := total - uint64(len(p))
	delivered := l.deliveredUpTo.Load()
	if l.isContinued && before > delivered {
		l.notifyLoss(session.Control{Kind: session.KindGap, Lost: before - delivered}) // these bytes arrived while the session was starting
	}
	l.role.fromDevice(p)
	l.deliveredUpTo.Store(total)
}

// notifyWritersOfLoss counts n bytes that the port has accepted and may never send. It is unknown which writer
// wrote them, so every writer is notified of all n. If there is no writer, the bytes came from a program that has
// left. wasAnswered sets link.LossAnswered.
func (c *core) notifyWritersOfLoss(n uint64, wasAnswered bool) {
	// With a Modbus TCP server, programs get the outcome of each request instead.
	if n == 0 || c.spec().isModbusServer() {
		return
	}

	loss := session.Control{Kind: session.KindLoss, Lost: n}
	if wasAnswered {
		loss.Bits = link.LossAnswered
	}

	writers, _ := splitByAccess(c.leases.all())
	for _, l := range writers {
		l.report(incident.Lost(incident.ToDevice, n, ""))
		l.lost.Add(n) // removePort has already counted one gap for both directions
		l.notifyLoss(loss)
	}
	if len(writers) == 0 {
		c.leases.countEndedGap(n)
		c.report(incident.Lost(incident.ToDevice, n, "the port was closed or lost before they were sent"))
	}
}

// openLossTracker initialises the tracker of a new lease. The consumer may be trying to resume a session that has
// ended. In that case the first controls report what that session lost, and how many bytes the device has sent
// since.
func (c *core) openLossTracker(l *lease, open session.Open) {
	l.deliveredUpTo.Store(c.fromPort.Load())
	l.opens.Store(c.opens.Load())
	if !open.Resume {
		return
	}

	l.predecessor = &predecessor{next: open.Next}
	past, _ := c.config.EndedSessions.find(l.peer, open.ID)
	lostInReopen := past.opens != l.opens.Load() && !c.spec().isModbusServer()
	gap := session.Control{Kind: session.KindGap, Lost: past.fromDevice, Unknown: past.unknown || lostInReopen, Bits: past.bits}
	switch {
	case past.deviceID == 0:
		gap.Unknown = true
		gap.Bits = session.GapBothWays
	case past.deviceID != c.id:
		gap.Unknown = true
	case !c.spec().isModbus(): // on a Modbus bus, the bytes in between were responses to other consumers
		gap.Lost += l.deliveredUpTo.Load() - past.deliveredUpTo
		l.isContinued = !gap.Unknown
	}

	if gap.Lost > 0 || gap.Unknown {
		l.notifyLoss(gap)
	}
	if past.toDevice > 0 {
		l.notifyLoss(session.Control{Kind: session.KindLoss, Lost: past.toDevice})
	}
}

// closeLossTracker closes l's link and stops its role. It returns the number of bytes from the device that the
// consumer has not acknowledged, and the losses that the next session must report.
func (c *core) closeLossTracker(l *lease, why session.CloseError) (unconfirmed uint64, e endedSession) {
	// Read the counters first, because a closed link drops bytes without counting them.
	e = endedSession{why: why, deviceID: c.id, opens: l.opens.Load(), deliveredUpTo: l.deliveredUpTo.Load()}
	unconfirmed = uint64(l.link.Close(why))
	l.role.stop(why.Code)
	if w, ok := l.role.(unkeyer); ok {
		w.unkey(why)
	}
	if a, ok := l.role.(*zigbeeAssistant); ok && a.handsOver {
		unconfirmed = 0 // the consumer reports a gap if the next agent process does not send these bytes
	}
	e.fromDevice = unconfirmed + l.missed.Load()

	l.mu.Lock()
	defer l.mu.Unlock()
	_, acked := l.link.Offsets()
	for _, n := range l.notices {
		switch {
		case n.end <= acked:
		case n.Kind == session.KindLoss:
			e.toDevice += n.Lost
		default:
			e.fromDevice += n.Lost
			e.unknown = e.unknown || n.Unknown
			e.bits |= n.Bits
		}
	}
	return unconfirmed, e
}
