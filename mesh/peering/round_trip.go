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
		p.latest = min(roundTrip, maxRoundTrip)
	}
}

// probeGap is the time between the probes of a doubt.
func (p *peer) probeGap() time.Duration { return min(max(quietInUse, 2*p.roundTrip), maxProbeGap) }

// isFast reports whether the answer to a probe comes well before the next probe, unless it is lost.
func (p *peer) isFast() bool { return p.latest < quietInUse/2 }

// answerTime is how long data may be without an acknowledgement until the path is in doubt.
func (p *peer) answerTime() time.Duration {
	return min(max(p.probeGap(), p.latest*5/4), 2*p.probeGap())
}

// beginDoubt puts the path in doubt, as if so many probes were missed already.
func (p *peer) beginDoubt(now time.Duration, why doubt, missed int) {
	p.doubt, p.missed, p.late, p.nextProbe = why, missed, false, now
	p.doubtSince = now - time.Duration(missed)*p.probeGap()
}

// countProbe counts a probe of a doubt, and plans the next one or the end of the path.
func (p *peer) countProbe(now time.Duration) {
	p.missed++
	p.late = p.missed > 1 && now-p.doubtSince >= p.latest/2
	p.nextProbe = now + p.probeGap()
	if p.missed >= deadAfter { // the second probe must have had time for its answer
		p.nextProbe = max(p.nextProbe, p.doubtSince+2*p.probeGap()+p.latest)
	}
}

// leastRoundGap is the shortest gap between the rounds of a search. The line of a slow path may be full,
// and more probes would keep it so.
func (p *peer) leastRoundGap() time.Duration { return min(p.latest/2, lateRoundGapInUse) }

// confirmSlow probes the path again if its round trip is much longer than before. A host that was stopped
// for a moment answers late once, and must not count as slow until the next doubt.
func (m *Machine) confirmSlow(now time.Duration, p *peer, before time.Duration) []Effect {
	if p.path.IsZero() || p.latest <= 2*before+quietInUse {
		return nil
	}
	return []Effect{m.request(now, p, p.path)}
}
