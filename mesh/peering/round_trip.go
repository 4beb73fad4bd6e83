package peering

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// The times of a doubt, with the gap g of probeGap and the latest round trip r. On a fast path they are
// those of the first line.
//
//	       data leaves   probe   probe, all routes   probe, all routes   lost
//	fast        0          g            2g                  3g            4g
//	slow        0         2g            3g                  4g          4g + r
//
// The path is never lost later than at 4g + r. Until then QUIC may still deliver an old command.

// maxRoundTrip bounds the round trip that the times allow for.
const maxRoundTrip = 10 * time.Second

// Measured gives the machine a round trip to a member that was measured without a probe.
func (m *Machine) Measured(id identity.NodeID, roundTrip time.Duration) {
	if p, ok := m.touch(id); ok && roundTrip > 0 {
		p.latestRoundTrip = min(roundTrip, maxRoundTrip)
	}
}

// probeGap is the time between the probes of a doubt.
func (p *peer) probeGap() time.Duration {
	return min(max(silenceLimitInUse, 2*p.roundTrip), maxProbeGap)
}

// isFast reports whether the answer to a probe comes well before the next probe, unless it is lost.
func (p *peer) isFast() bool { return p.latestRoundTrip < silenceLimitInUse/2 }

// ackTimeout is how long data may be without an acknowledgement until the path is in doubt.
func (p *peer) ackTimeout() time.Duration {
	return min(max(p.probeGap(), p.latestRoundTrip*5/4), 2*p.probeGap())
}

// beginSuspicion puts the path in doubt, as if so many probes were missed already.
func (p *peer) beginSuspicion(now time.Duration, reason suspicion, missed int) {
	p.suspicion = reason
	p.missedProbes = missed
	p.isOverdue = false
	p.nextProbe = now
	p.suspectSince = now - time.Duration(missed)*p.probeGap()
}

// countProbe counts a probe of a doubt, and plans the next one or the end of the path.
func (p *peer) countProbe(now time.Duration) {
	p.missedProbes++
	p.isOverdue = p.missedProbes > 1 && now-p.suspectSince >= p.latestRoundTrip/2
	p.nextProbe = now + p.probeGap()
	if p.missedProbes >= maxMissedProbes { // the second probe must have had time for its answer
		p.nextProbe = max(p.nextProbe, p.suspectSince+2*p.probeGap()+p.latestRoundTrip)
	}
}

// minRoundGap is the shortest gap between the rounds of a search. The line of a slow path may be full,
// and more probes would keep it so.
func (p *peer) minRoundGap() time.Duration { return min(p.latestRoundTrip/2, lateRoundGapInUse) }

// confirmSlow probes the path again if its round trip is much longer than before. A host that was stopped
// for a moment answers late once, and must not count as slow until the next doubt.
func (m *Machine) confirmSlow(now time.Duration, p *peer, previous time.Duration) []Effect {
	if p.path.IsZero() || p.latestRoundTrip <= 2*previous+silenceLimitInUse {
		return nil
	}
	return []Effect{m.newProbe(now, p, p.path)}
}
