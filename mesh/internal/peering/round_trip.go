package peering

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// This table shows when a path is probed, and when it is lost, if session data gets no acknowledgement.
// g is the result of probeGap, and r is the latest round-trip time.
//
//	        data sent    probe   probe, all routes   probe, all routes   lost
//	fast        0          g            2g                  3g            4g
//	slow        0         2g            3g                  4g          4g + r
//
// The path is lost at 4g + r at the latest. This limit matters because until then, QUIC may still
// deliver an old command.

// maxRoundTrip is the longest round-trip time that the timeouts allow for.
const maxRoundTrip = 10 * time.Second

// Measured records a round-trip time to a member that the caller has measured without a probe.
func (m *Machine) Measured(id identity.NodeID, roundTrip time.Duration) {
	if p, ok := m.touch(id); ok && roundTrip > 0 {
		p.latestRoundTrip = min(roundTrip, maxRoundTrip)
	}
}

// probeGap returns the interval between the probes of a suspect path.
func (p *peer) probeGap() time.Duration {
	return min(max(silenceLimitInUse, 2*p.roundTrip), maxProbeGap)
}

// isFast reports whether the round trip is so short that a response normally arrives well before the
// next probe is sent.
func (p *peer) isFast() bool { return p.latestRoundTrip < silenceLimitInUse/2 }

// ackTimeout returns how long data may stay unacknowledged before the path becomes suspect.
func (p *peer) ackTimeout() time.Duration {
	return min(max(p.probeGap(), p.latestRoundTrip*5/4), 2*p.probeGap())
}

// beginSuspicion marks the path as suspect. missed is the number of probes to count as already missed.
// The start of the suspicion is backdated by one probe interval for each of them.
func (p *peer) beginSuspicion(now time.Duration, reason suspicion, missed int) {
	p.suspicion = reason
	p.missedProbes = missed
	p.isOverdue = false
	p.nextProbe = now
	p.suspectSince = now - time.Duration(missed)*p.probeGap()
}

// countProbe counts a probe on a suspect path. It sets nextProbe to the time of the next probe or, after
// the final probe, to the time at which the path is declared dead.
func (p *peer) countProbe(now time.Duration) {
	p.missedProbes++
	p.isOverdue = p.missedProbes > 1 && now-p.suspectSince >= p.latestRoundTrip/2
	p.nextProbe = now + p.probeGap()
	if p.missedProbes >= maxMissedProbes { // give the second probe a full round trip for its response
		p.nextProbe = max(p.nextProbe, p.suspectSince+2*p.probeGap()+p.latestRoundTrip)
	}
}

// minRoundGap returns the shortest interval between the rounds of a search. A slow link may be
// congested, and more probes would keep it congested.
func (p *peer) minRoundGap() time.Duration { return min(p.latestRoundTrip/2, lateRoundGapInUse) }

// confirmSlow probes the path again if the latest round-trip time is much longer than the previous one.
// A host that was paused briefly responds late once. Without a second measurement, its path would count
// as slow until it next became suspect.
func (m *Machine) confirmSlow(now time.Duration, p *peer, previous time.Duration) []Effect {
	if p.path.IsZero() || p.latestRoundTrip <= 2*previous+silenceLimitInUse {
		return nil
	}
	return []Effect{m.newProbe(now, p, p.path)}
}
