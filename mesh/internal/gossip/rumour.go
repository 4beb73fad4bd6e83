package gossip

import (
	"hash/maphash"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
)

// memberlist sends its rumours (who is alive, suspect or dead) to random members,
// again and again. Here they take the way of our own messages instead: along the
// overlay, once to each neighbour that has not sent them itself. memberlist still
// decides what is a rumour: it sends one only after it has accepted it.
//
// Random members mostly have no WireGuard session with the sender. With them, a start
// of 100 members takes about twice the time and packets. A smaller RetransmitMult is no
// remedy: by calculation a rumour then misses 2 to 20 % of the members, and the repair
// costs more than it saves. Where most members are made up, random members are mostly
// those, and news does not reach the real ones (TestInventedMembers).
//
// In a sparse cluster memberlist's own packets leave as well, because there a lost
// packet matters.

// rumours remembers messages on their way through the overlay for at least
// rumourFor. It is Gossip's, guarded by mu; its zero value is ready.
type rumours struct {
	current, previous map[uint64]*rumour
	since             time.Time // of young, monotonic
}

type rumour struct {
	senders []identity.NodeID // neighbours that have it already; at most maxSenders
	queued  bool              // waits to be sent, or was sent
	sent    bool
}

const (
	rumourFor   = time.Minute
	rumourLimit = 8192
	maxSenders  = 2 * rings
)

// hashSeed keys the hashes of messages: nobody outside can make two collide.
var hashSeed = maphash.MakeSeed()

func (r *rumours) get(now time.Time, message []byte) *rumour {
	if age := now.Sub(r.since); age >= rumourFor || len(r.current) >= rumourLimit {
		r.previous = r.current
		r.current = nil
		r.since = now
		if age >= 2*rumourFor {
			r.previous = nil
		}
	}
	key := maphash.Bytes(hashSeed, message)
	if r.current == nil {
		r.current = make(map[uint64]*rumour)
	}
	if one := r.current[key]; one != nil {
		return one
	}
	one := r.previous[key]
	if one == nil {
		one = &rumour{}
	}
	r.current[key] = one
	return one
}

// expire frees the memory when no message has come for some time.
func (r *rumours) expire(now time.Time) {
	if now.Sub(r.since) >= 2*rumourFor {
		r.current = nil
		r.previous = nil
	}
}

// noteSender notes that a member has sent a message, and so needs no copy.
func (g *Gossip) noteSender(from identity.NodeID, message []byte) {
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if r := g.rumours.get(now, message); !r.sent && len(r.senders) < maxSenders && !slices.Contains(r.senders, from) {
		r.senders = append(r.senders, from)
	}
}

// divertRumours takes the rumours out of a packet that memberlist sends to a member, sends
// those that are new along the overlay, and returns the rest of the packet.
func (g *Gossip) divertRumours(to identity.NodeID, packet []byte) (rest []byte) {
	messages := messagesIn(packet)
	if !slices.ContainsFunc(messages, isRumour) {
		return packet
	}
	messages = slices.DeleteFunc(messages, isLeaveMessage)
	if len(messages) == 0 {
		return nil
	}
	now := time.Now()
	var fresh, others [][]byte
	g.mu.Lock()
	for _, m := range messages {
		if !isRumour(m) {
			others = append(others, m)
			continue
		}
		if r := g.rumours.get(now, m); !r.queued {
			g.noteSuspicion(m)
			r.queued = true
			fresh = append(fresh, slices.Clone(m))
		}
	}
	// A member that is taken for dead is no one's neighbour, but must hear of it.
	m, known := g.members[to]
	keep := g.countAlive() < smallCluster || !known || m.state != Alive
	for _, m := range fresh {
		g.queueFlood("", m)
	}
	g.mu.Unlock()
	if len(fresh) > 0 {
		chans.Signal(g.floodWake)
	}
	switch {
	case keep:
		return packets(messages)[0] // they came in one, so they fit in one
	case len(others) == 0:
		return nil
	}
	return packets(others)[0]
}
