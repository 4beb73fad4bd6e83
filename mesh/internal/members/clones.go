package members

import (
	"bytes"
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/quota"
	"github.com/serialspan/serialspan/mesh/roster"
)

// challengeMarker begins the broadcast of a question, and the record follows. The registry of 0.1.0
// ignores a message that begins so, and its gossip passes it on.
const challengeMarker = 0xfe

const (
	// cloneTimeout is how long a copy counts as running after its last question: two may get lost.
	cloneTimeout = 3*waitingInterval + time.Second
	// maxClones bounds the copies that are remembered, and maxCopiesOfOne those of one node.
	maxClones, maxClonesPerMember = 256, 8
	// How many questions a second this node passes on, and how many at once.
	challengeRate, challengeBurst = 4, 32
)

// cloneTable has the last question of each process that has asked another one with its identity.
// Members.mu guards it.
type cloneTable struct {
	latest       map[processKey]challenge
	forwardQuota quota.Quota
}

type processKey struct {
	id    identity.NodeID
	start roster.Start
}

func (k processKey) compare(other processKey) int {
	return cmp.Or(k.id.Compare(other.id), bytes.Compare(k.start[:], other.start[:]))
}

type challenge struct {
	record     roster.Record
	receivedAt time.Duration
}

// Copy is a machine that runs with the identity of a member, and has yielded to it.
type Copy struct {
	Of         identity.NodeID
	Addresses  []netip.Addr // those that the member does not have too
	OtherBoard bool         // its board is not the one that the state directory was made on
}

// IsChallenge reports whether a broadcast is for TakeQuestion.
func IsChallenge(message []byte) bool { return len(message) > 0 && message[0] == challengeMarker }

// HandleChallenge takes a question that another member has passed on.
func (m *Members) HandleChallenge(message []byte) {
	s, err := roster.Parse(m.cfg.Cluster, message[1:])
	if err != nil {
		m.log.Debug("question of a copy refused", "err", err)
		return
	}
	m.withLock(func() { m.acceptChallenge(s) })
}

// HandleJoiner takes the record in the first message of a handshake. If that is a question, it goes
// to all members: the process that is asked may be out of the asker's reach.
func (m *Members) HandleJoiner(s roster.Signed) {
	m.withLock(func() {
		if m.acceptChallenge(s) && m.clones.forwardQuota.Take(m.now(), 1, challengeRate, challengeBurst) {
			start := s.Record().Start
			m.afterUnlock(func() { m.cfg.Broadcast("question "+string(start[:]), append([]byte{challengeMarker}, s.Wire()...)) })
		}
	})
}

// acceptChallenge reports whether a record is a new question to the process that this node takes for
// the member. A question that comes again does not count, since anybody can repeat it. mu is held.
func (m *Members) acceptChallenge(s roster.Signed) bool {
	record := s.Record()
	held, known := m.cfg.Roster.Get(s.ID())
	if !known || !record.Claim.Names(held.Record().Start) {
		return false
	}
	if s.ID() == m.self {
		m.observe(sighting{record: record})
	}
	return m.clones.store(processKey{s.ID(), record.Start}, challenge{record, m.now()})
}

// store keeps a question, and reports whether it is the newest of its process.
func (c *cloneTable) store(key processKey, ch challenge) bool {
	last, known := c.latest[key]
	if known && compareRecords(ch.record, last.record) <= 0 {
		return false
	}
	if !known {
		c.makeRoom(key.id)
	}
	if c.latest == nil {
		c.latest = make(map[processKey]challenge)
	}
	c.latest[key] = ch
	return true
}

// makeRoom forgets the copy that was silent longest, if there is no room for another one of a node.
func (c *cloneTable) makeRoom(id identity.NodeID) {
	candidates := slices.Collect(maps.Keys(c.latest))
	ofMember := slices.DeleteFunc(slices.Clone(candidates), func(k processKey) bool { return k.id != id })
	switch {
	case len(ofMember) >= maxClonesPerMember:
		candidates = ofMember
	case len(candidates) < maxClones:
		return
	}
	oldest := slices.MinFunc(candidates, func(a, b processKey) int {
		return cmp.Compare(c.latest[a].receivedAt, c.latest[b].receivedAt)
	})
	delete(c.latest, oldest)
}

// Copies returns the copies that run now, by NodeID. This process is not among them.
func (m *Members) Copies() (all []Copy) {
	m.withLock(func() {
		for _, key := range slices.SortedFunc(maps.Keys(m.clones.latest), processKey.compare) {
			ch := m.clones.latest[key]
			held, known := m.cfg.Roster.Get(key.id)
			isStillWaiting := ch.record.Claim.Waiting && m.now()-ch.receivedAt < cloneTimeout
			if known && isStillWaiting && held.Record().Start != key.start {
				all = append(all, Copy{Of: key.id, Addresses: distinctAddresses(ch.record, held.Record()), OtherBoard: ch.record.Claim.OtherBoard})
			}
		}
	})
	return all
}

// distinctAddresses returns the addresses in a record that tell its machine from that of another. If
// there are none, it returns them all.
func distinctAddresses(of, other roster.Record) []netip.Addr {
	var own, all []netip.Addr
	for _, e := range of.Endpoints {
		a := e.Addr()
		if slices.Contains(all, a) {
			continue
		}
		all = append(all, a)
		if !slices.ContainsFunc(other.Endpoints, func(o netip.AddrPort) bool { return o.Addr() == a }) {
			own = append(own, a)
		}
	}
	if len(own) == 0 {
		return all
	}
	return own
}
