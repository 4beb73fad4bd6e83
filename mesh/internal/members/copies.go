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

// questionMark begins the broadcast of a question, and the record follows. The registry of 0.1.0
// ignores a message that begins so, and its gossip passes it on.
const questionMark = 0xfe

const (
	// copyFor is how long a copy counts as running after its last question: two may get lost.
	copyFor = 3*waitEvery + time.Second
	// maxCopies bounds the copies that are remembered, and maxCopiesOfOne those of one node.
	maxCopies, maxCopiesOfOne = 256, 8
	// How many questions a second this node passes on, and how many at once.
	questionRate, questionBurst = 4, 32
)

// copies has the last question of each process that has asked another one with its identity.
// Members.mu guards it.
type copies struct {
	last   map[copyKey]question
	passed quota.Quota
}

type copyKey struct {
	id    identity.NodeID
	start roster.Start
}

type question struct {
	record roster.Record
	at     time.Duration
}

// Copy is a machine that runs with the identity of a member, and has yielded to it.
type Copy struct {
	Of         identity.NodeID
	Addresses  []netip.Addr // those that the member does not have too
	OtherBoard bool         // its board is not the one that the state directory was made on
}

// IsQuestion reports whether a broadcast is for TakeQuestion.
func IsQuestion(message []byte) bool { return len(message) > 0 && message[0] == questionMark }

// TakeQuestion takes a question that another member has passed on.
func (m *Members) TakeQuestion(message []byte) {
	s, err := roster.Parse(m.cfg.Cluster, message[1:])
	if err != nil {
		m.log.Debug("question of a copy refused", "err", err)
		return
	}
	m.do(func() { m.takeQuestion(s) })
}

// TakeJoiner takes the record in the first message of a handshake. If that is a question, it goes
// to all members: the process that is asked may be out of the asker's reach.
func (m *Members) TakeJoiner(s roster.Signed) {
	m.do(func() {
		if m.takeQuestion(s) && m.copies.passed.Take(m.now(), 1, questionRate, questionBurst) {
			start := s.Record().Start
			m.later(func() { m.cfg.Broadcast("question "+string(start[:]), append([]byte{questionMark}, s.Wire()...)) })
		}
	})
}

// takeQuestion reports whether a record is a new question to the process that this node takes for
// the member. A question that comes again does not count, since anybody can repeat it. mu is held.
func (m *Members) takeQuestion(s roster.Signed) bool {
	record := s.Record()
	held, known := m.cfg.Roster.Get(s.ID())
	if !known || !record.Claim.Names(held.Record().Start) {
		return false
	}
	if s.ID() == m.self {
		m.see(sighting{record: record})
	}
	return m.copies.note(copyKey{s.ID(), record.Start}, question{record, m.now()})
}

// note keeps a question, and reports whether it is the newest of its process.
func (c *copies) note(key copyKey, q question) bool {
	if last, known := c.last[key]; known && compareRecords(q.record, last.record) <= 0 {
		return false
	} else if !known {
		c.makeRoom(key.id)
	}
	if c.last == nil {
		c.last = make(map[copyKey]question)
	}
	c.last[key] = q
	return true
}

// makeRoom forgets the copy that was silent longest, if there is no room for another one of a node.
func (c *copies) makeRoom(id identity.NodeID) {
	all := slices.Collect(maps.Keys(c.last))
	if own := slices.DeleteFunc(slices.Clone(all), func(k copyKey) bool { return k.id != id }); len(own) >= maxCopiesOfOne {
		all = own
	} else if len(all) < maxCopies {
		return
	}
	delete(c.last, slices.MinFunc(all, func(a, b copyKey) int { return cmp.Compare(c.last[a].at, c.last[b].at) }))
}

// Copies returns the copies that run now, by NodeID. This process is not among them.
func (m *Members) Copies() (all []Copy) {
	m.do(func() {
		for _, key := range slices.SortedFunc(maps.Keys(m.copies.last), func(a, b copyKey) int {
			return cmp.Or(a.id.Compare(b.id), bytes.Compare(a.start[:], b.start[:]))
		}) {
			q := m.copies.last[key]
			held, known := m.cfg.Roster.Get(key.id)
			if known && q.record.Claim.Waiting && m.now()-q.at < copyFor && held.Record().Start != key.start {
				all = append(all, Copy{Of: key.id, Addresses: ownAddresses(q.record, held.Record()), OtherBoard: q.record.Claim.OtherBoard})
			}
		}
	})
	return all
}

// ownAddresses returns the addresses in a record that tell its machine from that of another. If
// there are none, it returns them all.
func ownAddresses(of, other roster.Record) []netip.Addr {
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
