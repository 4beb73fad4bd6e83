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

// membersSum returns the hash of the living members and their records. The result does not depend on the order of the
// members. The caller holds mu.
func (d digests) membersSum() [8]byte {
	g := d.gossip
	if g.cachedSum == nil {
		var sum [8]byte
		for _, m := range g.members {
			sum = xor(sum, m.livingPart())
		}
		g.cachedSum = &sum
	}
	return *g.cachedSum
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
	userSum, refused := g.cfg.Digest(), g.refusals.listedBy(peer)

	g.mu.Lock()
	defer g.mu.Unlock()
	return digest{from: g.cfg.Self, membersSum: xor(d.membersSum(), d.refusedSum(refused)), userSum: userSum}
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

	view, refused := g.cfg.Hubs.View(), g.refusals.listedBy(theirs.from)
	differs := theirs.userSum != g.cfg.Digest()
	g.mu.Lock()
	admitted := theirs
	admitted.membersSum = xor(theirs.membersSum, d.refusedSum(refused))
	agrees := admitted.membersSum == d.membersSum()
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
