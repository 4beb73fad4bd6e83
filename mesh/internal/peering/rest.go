package peering

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Pace selects how closely the path to a member is monitored.
type Pace int

const (
	// Eager makes the path suspect after any silence while a session is open. It is the default, until
	// the first probe has arrived from the member's current process. A member that restarts while it is
	// idle keeps the path of its previous process, which may be dead.
	Eager Pace = iota
	// Resting makes the path of an open session suspect only if data is not acknowledged. See
	// Machine.Unanswered.
	Resting
	// Metered is like Resting, but for a link that is billed by the byte. It also sends fewer probes on
	// an idle path.
	Metered
)

// SetPace sets how closely the path to a member is monitored.
func (m *Machine) SetPace(id identity.NodeID, pace Pace) { m.ensurePeer(id).pace = pace }

// Unanswered records that data was sent to a member at the time since, and has not been acknowledged.
func (m *Machine) Unanswered(id identity.NodeID, since time.Duration) {
	if p, ok := m.touch(id); ok {
		p.unackedSince = since
	}
}

// Unheard handles a request with the flag Effect.Unheard that arrived on route r. Call it before
// Request.
//
// The flag means that the member gets no responses on its path. If the member had to use a route other
// than our path, our path is probably dead too. We would not have noticed that while the session was
// idle. Unheard therefore makes the path suspect, with one probe counted as missed.
func (m *Machine) Unheard(now time.Duration, id identity.NodeID, r Route) []Effect {
	p, ok := m.touch(id)
	if !ok || p.path.IsZero() {
		return nil
	}
	isFallbackRoute := !p.path.same(r) && !r.better(p.path)
	hasJustResponded := now-p.lastPathResponse < silenceLimitInUse
	if !isFallbackRoute || p.isOverdue || hasJustResponded {
		return nil
	}
	p.addCandidate(r, false)
	p.beginSuspicion(now, suspectOtherRoute, 1)
	return m.probePath(now, p)
}

// refreshRelays probes the paths to our relays, because the session with member p may need them soon. If
// our NAT gave us a different port while the session was idle, the probes tell the relays the new port.
//
// If the path to p is relayed and slow, the delay may come from a queue between us and the relay. So
// refreshRelays also raises the relay's round-trip time to that of p.
func (m *Machine) refreshRelays(now time.Duration, p *peer) (effects []Effect) {
	if via := m.peers[p.path.Via]; via != nil && p.latestRoundTrip > p.probeGap() {
		via.latestRoundTrip = max(via.latestRoundTrip, p.latestRoundTrip)
	}

	for _, id := range m.relays {
		relay := m.peers[id]
		if relay == nil || relay.path.IsZero() {
			continue
		}

		// A probe that was sent before the unacknowledged data may have used the old port, even if it is
		// very recent.
		isDue := now-relay.lastPathProbe >= minRecheckGap || relay.lastPathProbe < p.unackedSince
		// Repeat the probe to a silent relay, so that one lost probe does not keep the path suspect.
		if isDue || (id == p.path.Via && m.isRelaySilent(p)) {
			e := m.newProbe(now, relay, relay.path)
			e.Unheard = true
			effects = append(effects, e)
		}
	}
	return effects
}

// isUnheard reports whether our probes should carry the flag Effect.Unheard. They do if a session is
// waiting, and its path is overdue or lost.
func (p *peer) isUnheard(now time.Duration) bool {
	if p.path.IsZero() {
		return p.since > 0 && (p.inUse || now < p.heldUntil)
	}
	return p.inUse && p.suspicion == suspectSilence && p.isOverdue
}

// isRelaySilent reports whether an open session uses a fast relayed path whose relay has not responded
// to our last probe. Data from the member then does not show that this path works, because the data may
// arrive through a different relay. Slow paths are excluded, because there the response may just be
// waiting in a queue.
func (m *Machine) isRelaySilent(p *peer) bool {
	relay := m.peers[p.path.Via]
	if relay == nil || !p.inUse || !p.isFast() {
		return false
	}
	return relay.lastPathProbe > relay.lastPathResponse
}

// IsWaiting reports whether a session is waiting for a path to any member.
func (m *Machine) IsWaiting(now time.Duration) bool {
	for _, p := range m.peers {
		if p.path.IsZero() && (p.inUse || now < p.heldUntil) {
			return true
		}
	}
	return false
}
