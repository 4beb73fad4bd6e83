package gossip

import (
	"bytes"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// On a metered line, a new digest is sent as often as to any member for meteredFresh, since packets
// get lost. Then it is repeated after meteredRepeat.
const (
	meteredFresh  = 30 * time.Second
	meteredRepeat = 15 * time.Minute
	// relayedRepeat replaces meteredRepeat for a member that is left to its relay. Each digest to it
	// needs a handshake and probes, about 3 kB in all.
	relayedRepeat = time.Hour
)

// answerLocally answers the pings in a packet for a member, if the member need not be asked or is
// slow. It returns the rest of the packet, nil if there is none.
func (g *Gossip) answerLocally(to identity.NodeID, packet []byte) (rest []byte) {
	view := g.cfg.Hubs.View()
	isDoubted, isRequested := g.doubts(to, packet)
	isCovered := isLeftToWatcher(view, to) && !isRequested
	isFresh := isCovered || g.cfg.IsFresh(to) || g.cfg.IsLeftToRelay(to) && !isDoubted
	mustFail := g.hasOtherKey(to) && !view.IsDistant(to)
	if !isFresh && !g.cfg.IsSlow(to) || mustFail {
		return packet
	}
	var answers [][]byte
	others := slices.DeleteFunc(messagesIn(packet), func(m []byte) bool {
		if m[0] != typePing {
			return false
		}
		f, err := readFields(bytes.NewReader(m[1:]))
		if err == nil {
			answers = append(answers, ack(f.get("SeqNo").number))
		}
		return err == nil
	})
	if len(answers) == 0 {
		return packet
	}
	g.transport.offer(answers)
	if !isFresh {
		return packet // without an answer its path gets into doubt
	}
	if len(others) == 0 {
		return nil
	}
	return packets(others)[0] // they came in one, so they fit in one
}

// doubtedFor is how long a member that is left to its relay gets pings after another member has missed
// it. That outlasts a suspicion.
const doubtedFor = 2 * time.Minute

// notePingRequest notes that another member asks for a ping to a member. That ping must be real.
func (g *Gossip) notePingRequest(id identity.NodeID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m := g.members[id]; m != nil {
		if time.Since(m.requested) >= probeTimeout {
			m.requests = 0 // memberlist has dropped them
		}
		m.requests++
		m.requested, m.doubted = time.Now(), time.Now()
	}
}

// noteDoubted notes that another member suspects a member.
func (g *Gossip) noteDoubted(id identity.NodeID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m := g.members[id]; m != nil {
		m.doubted = time.Now()
	}
}

// doubts reports whether another member has missed a member lately, and whether it has asked for the ping in
// a packet. Each request counts once, or this host's own next ping could fail and accuse a distant member.
func (g *Gossip) doubts(id identity.NodeID, packet []byte) (isDoubted, isRequested bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.members[id]
	if m == nil {
		return true, true
	}
	isAwaited := m.requests > 0 && time.Since(m.requested) < probeTimeout
	isRequested = isAwaited && slices.ContainsFunc(messagesIn(packet), func(message []byte) bool { return message[0] == typePing })
	if isRequested {
		m.requests--
	}
	return time.Since(m.doubted) < doubtedFor, isRequested
}

// noteOpened notes whether the last packet of a member opened with one of our keys. If it did not,
// one of the two has missed a rotation. Then pings must fail: that makes them compare their secrets.
func (g *Gossip) noteOpened(id identity.NodeID, opened bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m := g.members[id]; m != nil {
		m.otherKey = !opened
	}
}

func (g *Gossip) hasOtherKey(id identity.NodeID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.members[id] != nil && g.members[id].otherKey
}

// sentDigest is the last digest that went to a member on a metered line.
type sentDigest struct {
	digest
	first, last time.Time // monotonic
}

// isDigestDue reports whether a member gets our digest now.
func (g *Gossip) isDigestDue(now time.Time, to identity.NodeID, own digest) bool {
	if !g.cfg.IsMetered(to) {
		return true
	}
	repeat := meteredRepeat
	if g.cfg.IsLeftToRelay(to) {
		repeat = relayedRepeat
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.members[to]
	switch {
	case m == nil:
		return false
	case m.sent == nil || m.sent.digest != own:
		m.sent = &sentDigest{digest: own, first: now}
	case m.differs: // it repairs only after a digest of ours
	case now.Sub(m.sent.first) > meteredFresh && now.Sub(m.sent.last) < repeat:
		return false
	}
	m.sent.last, m.differs = now, false
	return true
}
