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

// This file handles the challenges of all members: it forwards them, and remembers them so that Copies can
// list the running clones. The package comment explains clone detection with an example.

// challengeMarker is the first byte of a broadcast challenge, and is followed by the record.
const challengeMarker = 0xfe

const (
	// cloneTimeout is how long a clone counts as running after its last challenge. It allows for two lost
	// challenges.
	cloneTimeout = 3*waitingInterval + time.Second
	// maxClones limits how many clones are remembered in total, and maxClonesPerMember how many of one
	// identity.
	maxClones, maxClonesPerMember = 256, 8
	// This host forwards at most challengeRate challenges per second, in bursts of up to challengeBurst.
	challengeRate, challengeBurst = 4, 32
)

// cloneTable stores the latest challenge of each process that has challenged a rival. Members.mu guards it.
type cloneTable struct {
	latest       map[processKey]challenge
	forwardQuota quota.Quota
}

// processKey identifies one process among those that share an identity.
type processKey struct {
	id    identity.NodeID
	start roster.Start
}

func (k processKey) compare(other processKey) int {
	return cmp.Or(k.id.Compare(other.id), bytes.Compare(k.start[:], other.start[:]))
}

// challenge is a record in which a process names a rival.
type challenge struct {
	record     roster.Record
	receivedAt time.Duration
}

// Copy describes a clone: a host that runs with the identity of a member, and has yielded to that member.
type Copy struct {
	Of         identity.NodeID
	Addresses  []netip.Addr // the clone's addresses, preferably only those that the member lacks
	OtherBoard bool         // the clone's state directory was created on different hardware
}

// IsChallenge reports whether a broadcast is an identity challenge, which belongs to HandleChallenge.
func IsChallenge(message []byte) bool { return len(message) > 0 && message[0] == challengeMarker }

// HandleChallenge handles a challenge that another member has broadcast.
func (m *Members) HandleChallenge(message []byte) {
	s, err := roster.Parse(m.cfg.Cluster, message[1:])
	if err != nil {
		m.log.Debug("question of a copy refused", "err", err)
		return
	}
	m.withLock(func() { m.acceptChallenge(s) })
}

// HandleJoiner handles the record in the first message of a handshake. If the record is a new challenge,
// HandleJoiner broadcasts it, because the challenger may be unable to reach its rival directly.
func (m *Members) HandleJoiner(s roster.Signed) {
	m.withLock(func() {
		if m.acceptChallenge(s) && m.clones.forwardQuota.Take(m.now(), 1, challengeRate, challengeBurst) {
			start := s.Record().Start
			m.afterUnlock(func() { m.cfg.Broadcast("question "+string(start[:]), append([]byte{challengeMarker}, s.Wire()...)) })
		}
	})
}

// acceptChallenge stores a record if it is a challenge, and reports whether that challenge is new. A record
// is a challenge if it names the process that the roster has for the same identity. If that is this process,
// the claim handles the record too.
//
// A repeated challenge does not count, because anybody can replay one. The caller holds mu.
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

// store saves a challenge if it is newer than the last one from the same process, and reports whether it was.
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

// makeRoom makes room for another process with identity id. If a limit has been reached, it deletes the entry
// that has been silent longest.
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

// Copies returns the clones that are running now, sorted by NodeID. It never includes this process.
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

// distinctAddresses returns the IP addresses that the first record has and the second lacks. They let a
// person tell the two hosts apart. If there are none, it returns all addresses of the first record.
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
