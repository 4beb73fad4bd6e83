package gossip

import (
	"crypto/sha256"
	"crypto/subtle"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/reconnect"
)

// digests computes this host's digests, and compares them with those of other members. repair.go explains their use.
type digests struct{ gossip *Gossip }

// digestPartOf returns the hash that one member and its record contribute to the digest.
func digestPartOf(id identity.NodeID, meta []byte) [8]byte {
	record := sha256.Sum256(meta)
	sum := sha256.Sum256(append(id[:], record[:8]...))
	return [8]byte(sum[:8])
}

// xor adds a part to a hash of members, or removes it if the hash includes it.
func xor(sum, part [8]byte) [8]byte {
	subtle.XORBytes(sum[:], sum[:], part[:])
	return sum
}

// livingPart returns the member's part of the digest, or zero if it is not alive. m may be nil.
func (m *member) livingPart() (part [8]byte) {
	if m == nil || m.state != Alive {
		return part
	}
	return m.digestPart
}

// memberSums holds the hash of all living members and their records, and that of those that are not leaves.
type memberSums struct{ all, withoutLeaves [8]byte }

// membersSum returns the hash of the living members and their records. The result does not depend on the order of the
// members. With hasLeaf, it omits all leaves but this host and peer. The caller holds mu.
func (d digests) membersSum(peer identity.NodeID, hasLeaf bool) [8]byte {
	g := d.gossip
	if g.cachedSum == nil {
		g.cachedSum = new(memberSums)
		for _, m := range g.members {
			g.cachedSum.all = xor(g.cachedSum.all, m.livingPart())
			if !m.isLeaf() {
				g.cachedSum.withoutLeaves = xor(g.cachedSum.withoutLeaves, m.livingPart())
			}
		}
	}
	if !hasLeaf {
		return g.cachedSum.all
	}

	sum := g.cachedSum.withoutLeaves
	for _, m := range []*member{g.members[g.cfg.Self], g.members[peer]} {
		if m.isLeaf() {
			sum = xor(sum, m.livingPart())
		}
	}
	return sum
}

// userSum returns the result of Config.Digest or Config.LeafDigest for a member. The caller must not hold mu.
func (d digests) userSum(peer identity.NodeID) (sum [8]byte, hasLeaf bool) {
	if leaf, hasLeaf := d.gossip.cfg.LeafWith(peer); hasLeaf {
		return d.gossip.cfg.LeafDigest(leaf), true
	}
	return d.gossip.cfg.Digest(), false
}

// refusedSum returns the difference that some refused members make to the hash of the members. This host may still list
// one of them, if it has admitted it earlier. The caller holds mu.
func (d digests) refusedSum(refused listing) (sum [8]byte) {
	for id, entry := range refused {
		sum = xor(sum, xor(entry.DigestPart, d.gossip.members[id].livingPart()))
	}
	return sum
}

// ownFor returns the digest to send to a member. The caller must not hold mu.
func (d digests) ownFor(peer identity.NodeID) digest {
	g := d.gossip
	refused := g.refusals.listedBy(peer)
	own := digest{from: g.cfg.Self}
	own.userSum, own.hasLeaf = d.userSum(peer)

	g.mu.Lock()
	defer g.mu.Unlock()
	own.membersSum = xor(d.membersSum(peer, own.hasLeaf), d.refusedSum(refused))
	return own
}

// receive handles another member's digest. It stores the digest for repairLoop. If the member's Config.Digest differs
// from ours, it also schedules a call of Config.OnDiffer.
func (d digests) receive(theirs digest) {
	// A returning member's repair waits until it is reconnected. During a backlog, the others are repaired only at the pace of
	// this hub's own digests.
	g := d.gossip
	if g.cfg.Pacer.Stage(theirs.from) != reconnect.Current || g.cfg.Pacer.HasBacklog() {
		return
	}

	userSum, hasLeaf := d.userSum(theirs.from)
	if theirs.hasLeaf != hasLeaf {
		return // the member follows no hub, or does not know of leaves, so no repair could make the digests agree
	}

	view, refused := g.cfg.Hubs.View(), g.refusals.listedBy(theirs.from)
	differs := theirs.userSum != userSum
	g.mu.Lock()
	admitted := theirs
	admitted.membersSum = xor(theirs.membersSum, d.refusedSum(refused))
	agrees := admitted.membersSum == d.membersSum(theirs.from, hasLeaf)
	g.repairs.store(view, admitted, agrees)
	if m := g.members[theirs.from]; m != nil && view.IsHub {
		isSettled := time.Since(g.changedAt) >= repairInterval
		m.needsDigest = isSettled && (differs || !agrees)
	}
	if m := g.members[theirs.from]; m != nil && m.sentDigest != nil {
		m.digestDiffers = differs || theirs.membersSum != m.sentDigest.membersSum
	}
	if differs {
		g.pending.differingMember = theirs.from
	}
	g.mu.Unlock()

	if agrees && view.Follows(theirs.from) {
		g.noteListed(func(identity.NodeID) bool { return true })
	}
	if differs {
		g.wakeDispatcher()
	}
}
