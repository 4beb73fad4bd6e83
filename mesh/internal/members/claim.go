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
	challengeInterval = 200 * time.Millisecond
	challengeTimeout  = 1500 * time.Millisecond
	// A process asks about an earlier one until youngFor after it has met its first member, and
	// gives up at most maxUnanswered questions: a bad member can show any number of old records.
	challengeWindow = 5 * time.Second
	maxUnanswered   = 3
	// Members of 0.1.0 pass no question on. If only those were asked, streams wait for probation.
	// In that time a rival with a session finds that it has lost its place, and takes it back.
	serveDelay = 3 * time.Second
	// A process that waits asks every waitEvery, and goes on after goneAfter without an answer.
	// That outlasts a restart of the winner's agent. If it loses again within relapseWithin, the
	// winner was only out of reach, and goneAfter doubles up to maxGoneAfter.
	waitingInterval  = 4 * time.Second
	winnerTimeout    = 20 * time.Second
	relapseWindow    = time.Minute
	maxWinnerTimeout = 10 * time.Minute
	// initialTieMargin is the difference in age that counts as none, when two have answered each other
	// twice and neither has yielded. It doubles with each further answer.
	initialTieMargin = 250 * time.Millisecond
	// maxRivals bounds the other processes that are remembered.
	maxRivals = 16
)

// claimState says whether this process may use its identity.
type claimState int

const (
	active      claimState = iota // it does
	challenging                   // it finds out whether another process still does
	waiting                       // another process does
)

// claim decides whether this process or another one has the node's identity; the package comment
// has the rules. It is a pure machine: the caller passes in the time and carries out the reaction.
type claim struct {
	start      roster.Start
	otherBoard bool

	state        claimState
	hasMetMember bool          // see roster.Claim
	ageStart     time.Duration // from when its age counts
	rivals       []*rival      // the one that was named last comes first
	// heldRecord is the newest record of another process that a member holds. Ours must be newer.
	heldRecord   roster.Record
	heldHasEnded bool // its process has ended

	nextChallenge time.Duration // unless holding
	deadline      time.Duration // unless holding: when the rival counts as gone
	isForwarded   bool          // asking: a member passes the question on
	unanswered    int           // how often asking has ended without an answer
	serveAt       time.Duration // the end of the probation
	winner        *rival        // waiting: for whom
	waitTimeout   time.Duration // waiting: goneAfter, or more
	waitEndedAt   time.Duration // when waiting last ended; 0: never
}

// rival is another process with this node's identity. It may have ended long ago.
type rival struct {
	record               roster.Record // its newest
	isNamed              bool          // our record names it
	isChallenged         bool          // the question that is open is about it
	respondedToHandshake bool          // it has answered a handshake since that question
	isSettled            bool          // it has ended, or it has lost
	responses            int           // its records that name this process
}

// hasOpenChallenge reports whether this process is still waiting for the rival's response.
func (r *rival) hasOpenChallenge() bool { return r.isChallenged && !r.isSettled }

// sighting is a record of a rival, and how it came.
type sighting struct {
	record          roster.Record
	isHeld          bool // a member takes it for the node's newest
	hasEnded        bool // its process has most likely ended
	isForwarded     bool // that member passes questions on
	isFromHandshake bool // its process has just answered a handshake
}

// reaction is what the caller has to do, in this order.
type reaction struct {
	epoch     uint64 // go on in this epoch; 0: stay
	rekey     bool   // draw another WireGuard key: members have dropped ours for the rival's
	sign      bool   // sign a record with the claim as it is now
	send      bool   // show that record to members and rivals
	reconnect bool   // make contact with the members again
}

// forRecord returns the claim for a record that is signed now.
func (c *claim) forRecord(now time.Duration) roster.Claim {
	out := roster.Claim{OtherBoard: c.otherBoard}
	for _, other := range c.rivals {
		if other.isNamed && len(out.Rivals) < roster.MaxRivals {
			out.Rivals = append(out.Rivals, roster.StartHint(other.record.Start[:]))
		}
	}
	if len(out.Rivals) > 0 {
		out.Met = c.hasMetMember
		out.Waiting = c.state == waiting
		out.Age = now - c.ageStart
	}
	return out
}

// noteMemberMet notes a completed handshake with a member.
func (c *claim) noteMemberMet(now time.Duration) {
	if !c.hasMetMember {
		c.hasMetMember = true
		c.ageStart = now
	}
}

// mayServe reports whether streams of other members may be answered.
func (c *claim) mayServe(now time.Duration) bool { return c.state == active && now >= c.serveAt }

// observe takes a record of a rival. own is this process's newest.
func (c *claim) observe(now time.Duration, own roster.Record, s sighting) (r reaction) {
	other, isNewer := c.trackRival(s.record)
	if s.isHeld && compareRecords(s.record, c.heldRecord) >= 0 {
		c.heldRecord = s.record
		c.heldHasEnded = s.hasEnded
	}
	other.respondedToHandshake = other.respondedToHandshake || s.isFromHandshake
	c.isForwarded = c.isForwarded || s.isForwarded
	// Only a record that names us shows that its process lives. Anybody can show an old one.
	isResponse := isNewer && !s.record.Leaving && s.record.Claim.Names(c.start)
	if isResponse {
		other.responses++
	}
	isPending := other.isChallenged && !s.hasEnded
	losesByBoard := s.isHeld && s.record.Claim.OtherBoard && !c.otherBoard
	switch {
	case c.state == waiting:
		return c.observeWhileWaiting(now, other, s, isNewer, isResponse)
	case isResponse && c.yieldsTo(now, other):
		return c.yield(now, other)
	case isResponse:
		other.isSettled = true
		c.heldHasEnded = false
		c.nameRival(other)
		r.sign = true
		r.send = !s.record.Claim.Waiting
	case other.isSettled || isPending:
	case s.isHeld && s.hasEnded:
		other.isSettled = true
	case s.isHeld && c.mustChallenge(now, own, s.record):
		if c.state == active {
			c.state = challenging
			c.deadline = now + challengeTimeout
			c.nextChallenge = now + challengeInterval
			c.isForwarded = s.isForwarded
		}
		other.isChallenged = true
		other.respondedToHandshake = false
		c.nameRival(other)
		return reaction{sign: true, send: true}
	case !other.isNamed && (s.isFromHandshake || losesByBoard):
		// A rival on another board is told at once. An idle one would notice only after a timeout.
		c.nameRival(other)
		r.sign = true
		r.send = true
	}
	if c.state == challenging && !slices.ContainsFunc(c.rivals, (*rival).hasOpenChallenge) {
		return c.endChallenge(own)
	}
	return c.supersedeHeld(own, r)
}

// mustChallenge reports whether this process has to find out if the process of a record still runs.
// Otherwise it goes on, and a rival that runs will object.
func (c *claim) mustChallenge(now time.Duration, own, held roster.Record) bool {
	if c.otherBoard != held.Claim.OtherBoard {
		if !c.otherBoard || compareRecords(held, own) >= 0 {
			return c.otherBoard
		}
	}
	return c.unanswered < maxUnanswered && (!c.hasMetMember || now-c.ageStart < challengeWindow)
}

// yieldsTo compares this process with a rival that has just answered.
func (c *claim) yieldsTo(now time.Duration, other *rival) bool {
	theirs := other.record.Claim
	switch {
	case c.otherBoard != theirs.OtherBoard:
		return c.otherBoard
	case theirs.Waiting:
		return false
	case c.hasMetMember != theirs.Met:
		return theirs.Met
	}
	// The rival has aged while its record travelled. So if the ages are close, each takes itself
	// for the older one, and the smaller start has to yield.
	lead := now - c.ageStart - theirs.Age
	tie := other.responses > 2 && lead < initialTieMargin<<min(other.responses-3, 8)
	hasSmallerStart := bytes.Compare(c.start[:], other.record.Start[:]) < 0
	return lead < 0 || (tie && hasSmallerStart)
}

// yield yields to a rival.
func (c *claim) yield(now time.Duration, other *rival) reaction {
	if c.hasMetMember && c.waitEndedAt > 0 && now-c.waitEndedAt < relapseWindow {
		c.waitTimeout = min(2*c.waitTimeout, maxWinnerTimeout)
	} else {
		c.waitTimeout = winnerTimeout
	}
	c.state = waiting
	c.winner = other
	c.deadline = now + c.waitTimeout
	c.nextChallenge = now + waitingInterval
	c.nameRival(other)
	return reaction{sign: true, send: true}
}

// observeWhileWaiting is see for a process that waits.
func (c *claim) observeWhileWaiting(now time.Duration, other *rival, s sighting, isNewer, isResponse bool) reaction {
	theirs := s.record.Claim
	isWinnerUpdate := isNewer && other == c.winner
	switch {
	case s.record.Leaving || theirs.Waiting:
		return reaction{}
	case isResponse && theirs.OtherBoard && !c.otherBoard:
		return c.endWaiting(now)
	case isResponse || s.isFromHandshake || isWinnerUpdate:
		c.winner = other
		c.deadline = now + c.waitTimeout
	case !s.isHeld:
		return reaction{}
	}
	if !isNewer || c.forRecord(now).Names(s.record.Start) {
		return reaction{}
	}
	c.nameRival(other) // the winner's agent has restarted
	return reaction{sign: true, send: true}
}

// tick does what is due. The caller calls it again at next.
func (c *claim) tick(now time.Duration, own roster.Record) reaction {
	switch {
	case c.state == active:
	case now >= c.deadline && c.state == waiting:
		return c.endWaiting(now)
	case now >= c.deadline:
		return c.giveUpChallenge(now, own)
	case now >= c.nextChallenge:
		c.nextChallenge = now + challengeInterval
		if c.state == waiting {
			c.nextChallenge = now + waitingInterval
		}
		return reaction{sign: true, send: true}
	}
	return reaction{}
}

// nextTick returns when something is due. ok is false if nothing is.
func (c *claim) nextTick(now time.Duration) (at time.Duration, ok bool) {
	if c.state == active {
		return c.serveAt, now < c.serveAt
	}
	return min(c.deadline, c.nextChallenge), true
}

func (c *claim) giveUpChallenge(now time.Duration, own roster.Record) reaction {
	for _, other := range c.rivals {
		if other.hasOpenChallenge() && other.respondedToHandshake && !other.record.Claim.Waiting {
			return c.yield(now, other) // an agent of 0.1.0 answers handshakes, but no questions
		}
	}
	for _, other := range c.rivals {
		other.isSettled = other.isSettled || other.isChallenged
	}
	c.unanswered++
	if !c.isForwarded {
		c.serveAt = now + serveDelay
	}
	return c.endChallenge(own)
}

// endChallenge ends asking.
func (c *claim) endChallenge(own roster.Record) reaction {
	c.state = active
	for _, other := range c.rivals {
		other.isChallenged = false
	}
	return c.supersedeHeld(own, reaction{sign: true, reconnect: true})
}

// endWaiting ends waiting. The process goes on as if it had just started: it asks again if a member
// holds the record of another.
func (c *claim) endWaiting(now time.Duration) reaction {
	c.state = active
	c.winner = nil
	c.hasMetMember = false
	c.ageStart = now
	c.waitEndedAt = now
	c.unanswered = 0
	c.heldRecord = roster.Record{}
	for _, other := range c.rivals {
		other.isChallenged = false
		other.isSettled = false
		other.responses = 0
	}
	return reaction{rekey: true, sign: true, reconnect: true}
}

// supersedeHeld adds a later epoch to r, if members hold a record that is not older than ours.
func (c *claim) supersedeHeld(own roster.Record, r reaction) reaction {
	if c.state != active || compareRecords(c.heldRecord, own) < 0 || c.heldRecord.Epoch >= roster.MaxCount {
		return r
	}
	if !c.heldHasEnded {
		other, _ := c.trackRival(c.heldRecord)
		c.nameRival(other)
	}
	r.epoch = c.heldRecord.Epoch + 1
	r.rekey = c.hasMetMember && !c.heldHasEnded
	r.sign = true
	r.reconnect = true
	return r
}

// trackRival returns the rival that has made a record, and whether the record is its newest so far.
func (c *claim) trackRival(record roster.Record) (other *rival, isNewer bool) {
	for _, other := range c.rivals {
		if other.record.Start == record.Start {
			isNewer = compareRecords(record, other.record) > 0
			if isNewer {
				other.record = record
			}
			return other, isNewer
		}
	}
	if len(c.rivals) == maxRivals {
		// A rival that has answered is forgotten last: its old answers would count again.
		drop := maxRivals - 1
		for i, other := range c.rivals {
			if !other.isNamed && other.responses == 0 {
				drop = i
			}
		}
		c.rivals = slices.Delete(c.rivals, drop, drop+1)
	}
	other = &rival{record: record}
	c.rivals = append(c.rivals, other)
	return other, true
}

// nameRival makes a rival the first that our record names.
func (c *claim) nameRival(other *rival) {
	other.isNamed = true
	c.rivals = slices.Insert(slices.DeleteFunc(c.rivals, func(listed *rival) bool { return listed == other }), 0, other)
}

// rivalAddresses returns where the rival that was named last may be reached.
func (c *claim) rivalAddresses() []netip.AddrPort {
	if len(c.rivals) == 0 {
		return nil
	}
	return c.rivals[0].record.Endpoints
}

func compareRecords(a, b roster.Record) int {
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Sequence, b.Sequence))
}

// hadSameAddress reports whether an earlier record was made at the address of this process, which a
// member sees at seenAs. Its process has ended then, since two can't have one address.
func hadSameAddress(earlier, own roster.Record, seenAs netip.AddrPort) bool {
	seen := seenAs.Addr()
	isSameKubeSpanAddr := seen.IsValid() && seen == earlier.KubeSpan
	if slices.Contains(earlier.Endpoints, seenAs) || isSameKubeSpanAddr {
		return true
	}
	// A router may have chosen another port, and a host another IPv6 address. Then our IPv4
	// addresses must be the same, and so must the network: two sites may use the same private ones.
	same := 0
	for _, e := range own.Endpoints {
		isOtherIPv4 := e.Addr().Is4() && e.Addr() != seen
		if isOtherIPv4 || e == seenAs {
			if !slices.Contains(earlier.Endpoints, e) {
				return false
			}
			same++
		}
	}
	network, _ := seen.Prefix(min(seen.BitLen(), 64))
	isSeenLocally := seen.IsLinkLocalUnicast() || seen.IsLoopback()
	isSameNetwork := slices.ContainsFunc(earlier.Endpoints, func(e netip.AddrPort) bool { return network.Contains(e.Addr()) })
	return same > 0 && (isSeenLocally || isSameNetwork)
}
