package plane

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Gossip sends each piece of news several times. It encrypts its datagrams, so only their size shows a repeat.
const (
	// A datagram of less than minNews bytes is a ping, an answer or a digest.
	minNews = 200
	// The repeats of one piece of news leave within newsTime.
	newsTime = 2 * time.Second
)

// gossipRepeats finds the repeats among the datagrams of gossip to a member.
type gossipRepeats struct {
	until time.Duration // when they may leave again
	size  int           // of the last news that left
	sent  time.Duration
}

// DropGossipRepeats sends news to a member only once, for the next seconds. Other news of the same size can get lost
// too, so the member must also hear it from others.
func (p *Plane) DropGossipRepeats(id identity.NodeID) {
	p.members.edit(id, func(m *member) { m.gossip.until = p.members.now() + ackGapLife })
}

// drops reports whether a datagram of gossip must not leave.
func (g *gossipRepeats) drops(now time.Duration, size int) bool {
	if now >= g.until || size < minNews {
		return false
	}
	if size == g.size && now-g.sent < newsTime {
		return true
	}
	g.size, g.sent = size, now
	return false
}
