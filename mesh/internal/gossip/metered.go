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

// ackLocally answers the pings in a packet for a member, if the member need not be asked or is
// slow. It returns the rest of the packet, nil if there is none.
func (g *Gossip) ackLocally(to identity.NodeID, packet []byte) (rest []byte) {
	view := g.cfg.Hubs.View()
	wasMissed, isRequested := g.pingNeeds(to, packet)
	isCovered := isLeftToWatcher(view, to) && !isRequested
	mayOmitPing := isCovered || g.cfg.IsFresh(to) || (g.cfg.IsLeftToRelay(to) && !wasMissed)
	mustFail := g.hasOtherKey(to) && !view.IsDistant(to)
	mayAck := mayOmitPing || g.cfg.IsSlow(to)
	if !mayAck || mustFail {
		return packet
	}
	var acks [][]byte
	others := slices.DeleteFunc(messagesIn(packet), func(m []byte) bool {
		if m[0] != typePing {
			return false
		}
		f, err := readFields(bytes.NewReader(m[1:]))
		if err == nil {
			acks = append(acks, ack(f.get("SeqNo").number))
		}
		return err == nil
	})
	if len(acks) == 0 {
		return packet
	}
	g.transport.tryDeliver(acks)
	if !mayOmitPing {
		return packet // without an answer its path gets into doubt
	}
	if len(others) == 0 {
		return nil
	}
	return packets(others)[0] // they came in one, so they fit in one
}

// missedFor is how long a member that is left to its relay gets pings after another member has missed
// it. That outlasts a suspicion.
const missedFor = 2 * time.Minute

// notePingRequest notes that another member asks for a ping to a member. That ping must be real.
func (g *Gossip) notePingRequest(id identity.NodeID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m := g.members[id]; m != nil {
		if time.Since(m.pingRequestedAt) >= probeTimeout {
			m.pingRequests = 0 // memberlist has dropped them
		}
		m.pingRequests++
		m.pingRequestedAt = time.Now()
		m.missedAt = time.Now()
	}
}

// noteMissed notes that another member suspects a member.
func (g *Gossip) noteMissed(id identity.NodeID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m := g.members[id]; m != nil {
		m.missedAt = time.Now()
	}
}

// pingNeeds reports whether another member has missed a member lately, and whether it has asked for the ping in
// a packet. Each request counts once, or this host's own next ping could fail and accuse a distant member.
func (g *Gossip) pingNeeds(id identity.NodeID, packet []byte) (wasMissed, isRequested bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.members[id]
	if m == nil {
		return true, true
	}
	isAwaited := m.pingRequests > 0 && time.Since(m.pingRequestedAt) < probeTimeout
	isRequested = isAwaited && slices.ContainsFunc(messagesIn(packet), func(message []byte) bool { return message[0] == typePing })
	if isRequested {
		m.pingRequests--
	}
	return time.Since(m.missedAt) < missedFor, isRequested
}

// noteDecrypted notes whether the last packet of a member opened with one of our keys. If it did not,
// one of the two has missed a rotation. Then pings must fail: that makes them compare their secrets.
func (g *Gossip) noteDecrypted(id identity.NodeID, isDecrypted bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m := g.members[id]; m != nil {
		m.hasOtherKey = !isDecrypted
	}
}

func (g *Gossip) hasOtherKey(id identity.NodeID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.members[id] != nil && g.members[id].hasOtherKey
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
	case m.sentDigest == nil || m.sentDigest.digest != own:
		m.sentDigest = &sentDigest{digest: own, first: now}
	case m.digestDiffers: // it repairs only after a digest of ours
	case now.Sub(m.sentDigest.first) > meteredFresh && now.Sub(m.sentDigest.last) < repeat:
		return false
	}
	m.sentDigest.last = now
	m.digestDiffers = false
	return true
}
