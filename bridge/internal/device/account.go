package device

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/session"
)

// account has the losses of a session. A loss stays in it until the consumer has confirmed the control that tells
// of it. However the session ends, core.end closes the account, and the session that succeeds it tells the rest.
type account struct {
	gaps          atomic.Int64  // of both directions
	lost          atomic.Uint64 // bytes in these gaps
	deliveredUpTo atomic.Uint64 // the value of core.fromPort up to which the role has had the device's bytes
	missed        atomic.Uint64 // bytes that the role has dropped, and not told of yet
	opens         atomic.Int64  // the value of core.opens that the consumer knows of
	// isContinued: the consumer is owed a count of each byte since the end of its last session.
	isContinued bool
	// isAbandoned: the consumer has given the session up in an outage, so its end is not orderly.
	isAbandoned atomic.Bool

	mu      sync.Mutex // taken before the lock of the link
	notices []lossNotice
}

// lossNotice is a KindGap or KindLoss that the consumer has not confirmed.
type lossNotice struct {
	session.Control
	end uint64 // the offset after it; noPlace: the session had no room
}

const notQueued = math.MaxUint64

// notifyLoss sends a KindGap or a KindLoss. If the session has no room, it goes with the next one of its kind.
func (l *lease) notifyLoss(c session.Control) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, acked := l.link.Offsets()
	l.notices = slices.DeleteFunc(l.notices, func(n lossNotice) bool {
		joins := n.end == notQueued && n.Kind == c.Kind
		if joins {
			c.Lost += n.Lost
			c.Unknown = c.Unknown || n.Unknown
		}
		return joins || n.end <= acked
	})
	end, _ := l.link.Place(c) // 0 also if the session has ended
	end = cmp.Or(end, notQueued)
	l.notices = append(l.notices, lossNotice{c, end})
	l.link.FlushSoon()
}

// countLost counts and reports a gap of n bytes; 0: the number is not known.
func (l *lease) countLost(d incident.Direction, n uint64) {
	l.report(incident.Lost(d, n, ""))
	l.gaps.Add(1)
	l.lost.Add(n)
}

// notifyLostWrite counts n bytes of the consumer that may not have reached the device, and tells it so.
func (l *lease) notifyLostWrite(n uint64) {
	l.countLost(incident.ToDevice, n)
	l.notifyLoss(session.Control{Kind: session.KindLoss, Lost: n})
}

// losses returns the gaps of the session.
func (l *lease) losses() Totals {
	stats, _ := l.link.View()
	return Totals{Gaps: int(l.gaps.Load()) + stats.StaleGaps, Lost: l.lost.Load() + stats.Stale}
}

// deliver gives the role bytes of the device. total is core.fromPort after them. Only the pump calls it.
func (l *lease) deliver(p []byte, total uint64) {
	before := total - uint64(len(p))
	delivered := l.deliveredUpTo.Load()
	if l.isContinued && before > delivered {
		l.notifyLoss(session.Control{Kind: session.KindGap, Lost: before - delivered}) // they came while the session began
	}
	l.role.fromDevice(p)
	l.deliveredUpTo.Store(total)
}

// notifyWritersOfLoss counts n bytes that the port has taken and may never send. Nobody knows whose they are, so each
// writer is told of all. Without a writer they are of a program that has left.
func (c *core) notifyWritersOfLoss(n uint64) {
	if n == 0 || c.spec().isModbusServer() { // a program learns what has become of each request to a server
		return
	}
	writers, _ := splitByAccess(c.leases.all())
	for _, l := range writers {
		l.report(incident.Lost(incident.ToDevice, n, ""))
		l.lost.Add(n) // the loss of the port is one gap, in both directions
		l.notifyLoss(session.Control{Kind: session.KindLoss, Lost: n})
	}
	if len(writers) == 0 {
		c.leases.countEndedGap(n)
		c.report(incident.Lost(incident.ToDevice, n, "the port was closed or lost before they were sent"))
	}
}

// openAccount begins the account of a new lease. If its consumer wants to resume a session that has ended, it
// learns before anything else what that session has lost, and what the device has sent since.
func (c *core) openAccount(l *lease, open session.Open) {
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
	case !c.spec().isModbus(): // the bytes of a bus are answers to others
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

// closeAccount closes the link of l and stops its role. It returns how many bytes of the device the consumer has
// not confirmed, and all that the next session has to tell.
func (c *core) closeAccount(l *lease, why session.CloseError) (unconfirmed uint64, e endedSession) {
	e = endedSession{why: why, deviceID: c.id, opens: l.opens.Load(), deliveredUpTo: l.deliveredUpTo.Load()} // a closed link drops bytes without a count
	unconfirmed = uint64(l.link.Close(why))
	l.role.stop(why.Code)
	if a, ok := l.role.(*zigbeeAssistant); ok && a.handsOver {
		unconfirmed = 0 // the consumer reports a gap if the next process does not send them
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
