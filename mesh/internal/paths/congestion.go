package paths

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/congestion"
	"github.com/serialspan/serialspan/mesh/peering"
)

// fullFor is how long packets are not repeated after their line was full. It is longer than the time
// in which a gap between packets shrinks until the line is full again.
const fullFor = 30 * time.Second

// LineIsFull says that packets to a member wait in a queue, or get lost because it is full. Repeats
// would make that worse, so they stop. The member's repeats stop too, since it gets no report of loss.
func (p *Paths) LineIsFull(id identity.NodeID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if member := p.core.peers[id]; member != nil {
		member.fullUntil = p.now() + fullFor
		p.core.plane.SetLoss(id, 0)
	}
}

// LineIsFree takes LineIsFull back. Repeats begin again with the next report of loss.
func (p *Paths) LineIsFree(id identity.NodeID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if member := p.core.peers[id]; member != nil {
		member.fullUntil, member.answers.until = 0, 0
	}
}

// SetLimits makes the datagrams to a member keep to what its line needs. Call it again every few seconds.
func (p *Paths) SetLimits(id identity.NodeID, limits congestion.Limits) {
	p.core.tunnel.SetRate(id, limits.Rate)
	p.core.plane.SetAckGap(id, limits.AckGap)
	if limits.AckGap == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if member := p.core.peers[id]; member != nil {
		member.answers.until = p.now() + fullFor
	}
	// Among up to fewPeers other members, gossip repeats its news, and tells the relay too, which passes it on.
	const fewPeers = 4
	if len(p.core.peers) <= fewPeers && p.core.peering.Status(id).Route.IsRelay() {
		p.core.plane.DropGossipRepeats(id)
	}
	p.jam.note(p.now())
}

// Spread returns what the rate of SetLimits has done to the datagrams to a member; see congestion.Sample.
func (p *Paths) Spread(id identity.NodeID) (passed, dropped uint64) { return p.core.tunnel.Spread(id) }

// A jam begins with a long queue on any line, and lasts for jamFor. The next one can begin when no line has had
// such a queue for jamFor, so what waits for its end does not wait for ever.
const jamFor = time.Minute

type jam struct{ until, calmAt time.Duration }

func (j *jam) note(now time.Duration) {
	if now >= j.calmAt {
		j.until = now + jamFor
	}
	j.calmAt = max(j.until, now) + jamFor
}

// IsJammed reports whether a line has just got a long queue.
func (p *Paths) IsJammed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.now() < p.jam.until
}

// answerGap is the time between answers by one route after a long queue.
const answerGap = 500 * time.Millisecond

// spacedAnswers leaves probes unanswered while a line has a long queue. A member that has lost its path to us
// does not know the round trip, and sends eight probes a second. The answers alone would keep the queue full.
type spacedAnswers struct {
	until time.Duration // when every probe is answered again
	route peering.Route // of the last answer
	at    time.Duration
}

func (s *spacedAnswers) allow(now time.Duration, r peering.Route) bool {
	if now < s.until && r == s.route && now-s.at < answerGap {
		return false
	}
	s.route, s.at = r, now
	return true
}

// IsFull reports whether the line to a member was full within fullFor, or has just begun to hold up probes.
func (p *Paths) IsFull(id identity.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core.isFull(id) || p.core.peers[id] != nil && p.now() < p.core.peers[id].queue.jam.until
}

// isThin reports whether there is a sign that long packets would queue on the line to a member.
func (p *Paths) isThin(id identity.NodeID) bool {
	// A half takes that long at 140 kbit/s.
	const thinHalf = 40 * time.Millisecond
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core.isFull(id) || p.core.tunnel.HalvesApart(id) >= thinHalf
}
