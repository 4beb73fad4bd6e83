package members

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/roster"
)

const (
	// A process that asks sends its question every askEvery, and waits askFor for the answer.
	// Through a member, the answer takes two round trips and a round of gossip.
	askEvery = 200 * time.Millisecond
	askFor   = 1500 * time.Millisecond
	// A process asks about an earlier one until youngFor after it has met its first member, and
	// gives up at most maxUnanswered questions: a bad member can show any number of old records.
	youngFor      = 5 * time.Second
	maxUnanswered = 3
	// Members of 0.1.0 pass no question on. If only those were asked, streams wait for probation.
	// In that time a rival with a session finds that it has lost its place, and takes it back.
	probation = 3 * time.Second
	// A process that waits asks every waitEvery, and goes on after goneAfter without an answer.
	// That outlasts a restart of the winner's agent. If it loses again within relapseWithin, the
	// winner was only out of reach, and goneAfter doubles up to maxGoneAfter.
	waitEvery     = 4 * time.Second
	goneAfter     = 20 * time.Second
	relapseWithin = time.Minute
	maxGoneAfter  = 10 * time.Minute
	// firstTie is the difference in age that counts as none, when two have answered each other
	// twice and neither has yielded. It doubles with each further answer.
	firstTie = 250 * time.Millisecond
	// maxRivals bounds the other processes that are remembered.
	maxRivals = 16
)

// standing says whether this process may use its identity.
type standing int

const (
	holding standing = iota // it does
	asking                  // it finds out whether another process still does
	waiting                 // another process does
)

// claim decides whether this process or another one has the node's identity; the package comment
// has the rules. It is a pure machine: the caller passes in the time and carries out the reaction.
type claim struct {
	start      roster.Start
	otherBoard bool

	standing standing
	met      bool          // see roster.Claim
	since    time.Duration // from when its age counts
	rivals   []*rival      // the one that was named last comes first
	// held is the newest record of another process that a member holds. Ours must be newer.
	held      roster.Record
	heldEnded bool // its process has ended

	nextAsk    time.Duration // unless holding
	until      time.Duration // unless holding: when the rival counts as gone
	relayed    bool          // asking: a member passes the question on
	unanswered int           // how often asking has ended without an answer
	serveAt    time.Duration // the end of the probation
	winner     *rival        // waiting: for whom
	patience   time.Duration // waiting: goneAfter, or more
	recovered  time.Duration // when waiting last ended; 0: never
}

// rival is another process with this node's identity. It may have ended long ago.
type rival struct {
	record  roster.Record // its newest
	named   bool          // our record names it
	asked   bool          // the question that is open is about it
	proven  bool          // it has answered a handshake since that question
	settled bool          // it has ended, or it has lost
	answers int           // its records that name this process
}

// sighting is a record of a rival, and how it came.
type sighting struct {
	record  roster.Record
	held    bool // a member takes it for the node's newest
	ended   bool // its process has most likely ended
	relayed bool // that member passes questions on
	proven  bool // its process has just answered a handshake
}

// reaction is what the caller has to do, in this order.
type reaction struct {
	epoch  uint64 // go on in this epoch; 0: stay
	rekey  bool   // draw another WireGuard key: members have dropped ours for the rival's
	sign   bool   // sign a record with the claim as it is now
	ask    bool   // show that record to members and rivals
	resume bool   // make contact with the members again
}

// wire returns the claim for a record that is signed now.
func (c *claim) wire(now time.Duration) roster.Claim {
	out := roster.Claim{OtherBoard: c.otherBoard}
	for _, v := range c.rivals {
		if v.named && len(out.Rivals) < roster.MaxRivals {
			out.Rivals = append(out.Rivals, roster.StartHint(v.record.Start[:]))
		}
	}
	if len(out.Rivals) > 0 {
		out.Met, out.Waiting, out.Age = c.met, c.standing == waiting, now-c.since
	}
	return out
}

// meet notes a completed handshake with a member.
func (c *claim) meet(now time.Duration) {
	if !c.met {
		c.met, c.since = true, now
	}
}

// serves reports whether streams of other members may be answered.
func (c *claim) serves(now time.Duration) bool { return c.standing == holding && now >= c.serveAt }

// see takes a record of a rival. own is this process's newest.
func (c *claim) see(now time.Duration, own roster.Record, s sighting) (r reaction) {
	v, newer := c.note(s.record)
	if s.held && compareRecords(s.record, c.held) >= 0 {
		c.held, c.heldEnded = s.record, s.ended
	}
	v.proven = v.proven || s.proven
	c.relayed = c.relayed || s.relayed
	// Only a record that names us shows that its process lives. Anybody can show an old one.
	answered := newer && !s.record.Leaving && s.record.Claim.Names(c.start)
	if answered {
		v.answers++
	}
	switch {
	case c.standing == waiting:
		return c.seeWaiting(now, v, s, newer, answered)
	case answered && c.yieldsTo(now, v):
		return c.wait(now, v)
	case answered:
		v.settled, c.heldEnded = true, false
		c.name(v)
		r.sign, r.ask = true, !s.record.Claim.Waiting
	case v.settled || v.asked && !s.ended:
	case s.held && s.ended:
		v.settled = true
	case s.held && c.mustAsk(now, own, s.record):
		if c.standing == holding {
			c.standing, c.until, c.nextAsk, c.relayed = asking, now+askFor, now+askEvery, s.relayed
		}
		v.asked, v.proven = true, false
		c.name(v)
		return reaction{sign: true, ask: true}
	case !v.named && (s.proven || s.held && s.record.Claim.OtherBoard && !c.otherBoard):
		// A rival on another board is told at once. An idle one would notice only after a timeout.
		c.name(v)
		r.sign, r.ask = true, true
	}
	if c.standing == asking && !slices.ContainsFunc(c.rivals, func(v *rival) bool { return v.asked && !v.settled }) {
		return c.hold(own)
	}
	return c.overtake(own, r)
}

// mustAsk reports whether this process has to find out if the process of a record still runs.
// Otherwise it goes on, and a rival that runs will object.
func (c *claim) mustAsk(now time.Duration, own, held roster.Record) bool {
	if c.otherBoard != held.Claim.OtherBoard {
		if !c.otherBoard || compareRecords(held, own) >= 0 {
			return c.otherBoard
		}
	}
	return c.unanswered < maxUnanswered && (!c.met || now-c.since < youngFor)
}

// yieldsTo compares this process with a rival that has just answered.
func (c *claim) yieldsTo(now time.Duration, v *rival) bool {
	theirs := v.record.Claim
	switch {
	case c.otherBoard != theirs.OtherBoard:
		return c.otherBoard
	case theirs.Waiting:
		return false
	case c.met != theirs.Met:
		return theirs.Met
	}
	// The rival has aged while its record travelled. So if the ages are close, each takes itself
	// for the older one, and the smaller start has to yield.
	lead := now - c.since - theirs.Age
	tie := v.answers > 2 && lead < firstTie<<min(v.answers-3, 8)
	return lead < 0 || tie && bytes.Compare(c.start[:], v.record.Start[:]) < 0
}

// wait yields to a rival.
func (c *claim) wait(now time.Duration, v *rival) reaction {
	if c.met && c.recovered > 0 && now-c.recovered < relapseWithin {
		c.patience = min(2*c.patience, maxGoneAfter)
	} else {
		c.patience = goneAfter
	}
	c.standing, c.winner, c.until, c.nextAsk = waiting, v, now+c.patience, now+waitEvery
	c.name(v)
	return reaction{sign: true, ask: true}
}

// seeWaiting is see for a process that waits.
func (c *claim) seeWaiting(now time.Duration, v *rival, s sighting, newer, answered bool) reaction {
	theirs := s.record.Claim
	switch {
	case s.record.Leaving || theirs.Waiting:
		return reaction{}
	case answered && theirs.OtherBoard && !c.otherBoard:
		return c.recover(now)
	case answered || s.proven || newer && v == c.winner:
		c.winner, c.until = v, now+c.patience
	case !s.held:
		return reaction{}
	}
	if !newer || c.wire(now).Names(s.record.Start) {
		return reaction{}
	}
	c.name(v) // the winner's agent has restarted
	return reaction{sign: true, ask: true}
}

// tick does what is due. The caller calls it again at next.
func (c *claim) tick(now time.Duration, own roster.Record) reaction {
	switch {
	case c.standing == holding:
	case now >= c.until && c.standing == waiting:
		return c.recover(now)
	case now >= c.until:
		return c.giveUpAsking(now, own)
	case now >= c.nextAsk:
		c.nextAsk = now + askEvery
		if c.standing == waiting {
			c.nextAsk = now + waitEvery
		}
		return reaction{sign: true, ask: true}
	}
	return reaction{}
}

// next returns when something is due. ok is false if nothing is.
func (c *claim) next(now time.Duration) (at time.Duration, ok bool) {
	if c.standing == holding {
		return c.serveAt, now < c.serveAt
	}
	return min(c.until, c.nextAsk), true
}

func (c *claim) giveUpAsking(now time.Duration, own roster.Record) reaction {
	for _, v := range c.rivals {
		if v.asked && !v.settled && v.proven && !v.record.Claim.Waiting {
			return c.wait(now, v) // an agent of 0.1.0 answers handshakes, but no questions
		}
	}
	for _, v := range c.rivals {
		v.settled = v.settled || v.asked
	}
	if c.unanswered++; !c.relayed {
		c.serveAt = now + probation
	}
	return c.hold(own)
}

// hold ends asking.
func (c *claim) hold(own roster.Record) reaction {
	c.standing = holding
	for _, v := range c.rivals {
		v.asked = false
	}
	return c.overtake(own, reaction{sign: true, resume: true})
}

// recover ends waiting. The process goes on as if it had just started: it asks again if a member
// holds the record of another.
func (c *claim) recover(now time.Duration) reaction {
	c.standing, c.winner, c.met, c.since, c.recovered, c.unanswered = holding, nil, false, now, now, 0
	c.held = roster.Record{}
	for _, v := range c.rivals {
		v.asked, v.settled, v.answers = false, false, 0
	}
	return reaction{rekey: true, sign: true, resume: true}
}

// overtake adds a later epoch to r, if members hold a record that is not older than ours.
func (c *claim) overtake(own roster.Record, r reaction) reaction {
	if c.standing != holding || compareRecords(c.held, own) < 0 || c.held.Epoch >= roster.MaxCount {
		return r
	}
	if !c.heldEnded {
		v, _ := c.note(c.held)
		c.name(v)
	}
	r.epoch, r.rekey, r.sign, r.resume = c.held.Epoch+1, c.met && !c.heldEnded, true, true
	return r
}

// note returns the rival that has made a record, and whether the record is its newest so far.
func (c *claim) note(record roster.Record) (v *rival, newer bool) {
	for _, v := range c.rivals {
		if v.record.Start == record.Start {
			if newer = compareRecords(record, v.record) > 0; newer {
				v.record = record
			}
			return v, newer
		}
	}
	if len(c.rivals) == maxRivals {
		// A rival that has answered is forgotten last: its old answers would count again.
		drop := maxRivals - 1
		for i, v := range c.rivals {
			if !v.named && v.answers == 0 {
				drop = i
			}
		}
		c.rivals = slices.Delete(c.rivals, drop, drop+1)
	}
	v = &rival{record: record}
	c.rivals = append(c.rivals, v)
	return v, true
}

// name makes a rival the first that our record names.
func (c *claim) name(v *rival) {
	v.named = true
	c.rivals = slices.Insert(slices.DeleteFunc(c.rivals, func(other *rival) bool { return other == v }), 0, v)
}

// addresses returns where the rival that was named last may be reached.
func (c *claim) addresses() []netip.AddrPort {
	if len(c.rivals) == 0 {
		return nil
	}
	return c.rivals[0].record.Endpoints
}

func compareRecords(a, b roster.Record) int {
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Sequence, b.Sequence))
}

// samePlace reports whether an earlier record was made at the address of this process, which a
// member sees at seenAs. Its process has ended then, since two can't have one address.
func samePlace(earlier, own roster.Record, seenAs netip.AddrPort) bool {
	seen := seenAs.Addr()
	if slices.Contains(earlier.Endpoints, seenAs) || seen.IsValid() && seen == earlier.KubeSpan {
		return true
	}
	// A router may have chosen another port, and a host another IPv6 address. Then our IPv4
	// addresses must be the same, and so must the network: two sites may use the same private ones.
	same := 0
	for _, e := range own.Endpoints {
		if e.Addr().Is4() && e.Addr() != seen || e == seenAs {
			if !slices.Contains(earlier.Endpoints, e) {
				return false
			}
			same++
		}
	}
	network, _ := seen.Prefix(min(seen.BitLen(), 64))
	return same > 0 && (seen.IsLinkLocalUnicast() || seen.IsLoopback() ||
		slices.ContainsFunc(earlier.Endpoints, func(e netip.AddrPort) bool { return network.Contains(e.Addr()) }))
}
