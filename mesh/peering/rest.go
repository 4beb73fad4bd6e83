package peering

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Pace says how closely the path to a member is watched.
type Pace int

const (
	// Eager: while a session is in use, any silence puts the path in doubt. It is the default, for
	// members that do not send or understand Effect.Unheard.
	Eager Pace = iota
	// Resting: while a session is in use, only data without an acknowledgement puts the path in
	// doubt (Unanswered).
	Resting
	// Metered is Resting on a line that is paid by the byte. An idle path gets fewer probes too.
	Metered
)

// SetPace sets how closely the path to a member is watched.
func (m *Machine) SetPace(id identity.NodeID, pace Pace) { m.ensurePeer(id).pace = pace }

// Unanswered says that data went to a member at since, and that no acknowledgement has come.
func (m *Machine) Unanswered(id identity.NodeID, since time.Duration) {
	if p, ok := m.touch(id); ok {
		p.unackedSince = since
	}
}

// Unheard handles a request with Effect.Unheard that came by r; call it before Request. The member
// gets no answers on its path. If it had to take another route than our path, ours is most likely
// dead too, though at rest we have not noticed. That counts as a missed probe.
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

// refreshRelays probes the paths to our relays, because a session may need them in a moment. If our
// router has given us another port at rest, the relays learn it. A queue on the way to member p
// may be on the way to its relay.
func (m *Machine) refreshRelays(now time.Duration, p *peer) (effects []Effect) {
	if via := m.peers[p.path.Via]; via != nil && p.latestRoundTrip > p.probeGap() {
		via.latestRoundTrip = max(via.latestRoundTrip, p.latestRoundTrip)
	}
	for _, id := range m.relays {
		relay := m.peers[id]
		if relay == nil || relay.path.IsZero() {
			continue
		}
		// A probe from before the unanswered data may have left by the old port, however recent it is.
		isDue := now-relay.lastPathProbe >= minRecheckGap || relay.lastPathProbe < p.unackedSince
		if isDue || (id == p.path.Via && m.isRelaySilent(p)) { // one lost probe must not keep the doubt up
			e := m.newProbe(now, relay, relay.path)
			e.Unheard = true
			effects = append(effects, e)
		}
	}
	return effects
}

// isUnheard reports whether a session waits, and the member does not answer on the path or there
// is none any more.
func (p *peer) isUnheard(now time.Duration) bool {
	if p.path.IsZero() {
		return p.since > 0 && (p.inUse || now < p.heldUntil)
	}
	return p.inUse && p.suspicion == suspectSilence && p.isOverdue
}

// isRelaySilent reports whether the relay of a fast path owes the answer to a probe. Data of the member then
// says nothing of this path, since it may come through another relay. On a slow path that answer may
// only be in a queue.
func (m *Machine) isRelaySilent(p *peer) bool {
	relay := m.peers[p.path.Via]
	if relay == nil || !p.inUse || !p.isFast() {
		return false
	}
	return relay.lastPathProbe > relay.lastPathResponse
}

// IsWaiting reports whether a session waits for a path to any member.
func (m *Machine) IsWaiting(now time.Duration) bool {
	for _, p := range m.peers {
		if p.path.IsZero() && (p.inUse || now < p.heldUntil) {
			return true
		}
	}
	return false
}
