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
	// A challenging process sends its challenge every challengeInterval, and gives up after challengeTimeout.
	// A response that travels through a member needs two round trips and one round of gossip.
	challengeInterval = 200 * time.Millisecond
	challengeTimeout  = 1500 * time.Millisecond
	// A process stops challenging earlier processes challengeWindow after its first handshake with a member,
	// or when maxUnanswered challenges have timed out. These limits are needed because a malicious member can
	// present any number of old records.
	challengeWindow = 5 * time.Second
	maxUnanswered   = 3
	// serveDelay is how long streams wait after a challenge that no member has forwarded. The delay lets a rival with an
	// open session notice that it has been
	// replaced, and take the identity back.
	serveDelay = 3 * time.Second
	// A waiting process repeats its challenge every waitingInterval. It stops waiting after winnerTimeout
	// without a response, which is longer than a restart of the winner's agent. If it has to yield again
	// within relapseWindow, the winner was only unreachable. The timeout then doubles, up to
	// maxWinnerTimeout.
	waitingInterval  = 4 * time.Second
	winnerTimeout    = 20 * time.Second
	relapseWindow    = time.Minute
	maxWinnerTimeout = 10 * time.Minute
	// initialTieMargin is the age difference below which two processes count as equally old. It applies from
	// the rival's third response on, if neither process has yielded, and doubles with each further response.
	initialTieMargin = 250 * time.Millisecond
	// maxRivals limits how many other processes a claim remembers.
	maxRivals = 16
)

// claimState says whether this process may use its identity.
type claimState int

const (
	active      claimState = iota // this process uses the identity
	challenging                   // this process is checking whether a rival is still running
	waiting                       // this process has yielded the identity to a rival
)

// claim decides whether this process or a rival may use the identity. The package comment explains the rules.
// claim is a pure state machine: the caller passes in the time, and carries out the returned reaction.
type claim struct {
	start      roster.Start
	otherBoard bool

	state        claimState
	hasMetMember bool          // this process has completed a handshake with a member
	ageStart     time.Duration // the time from which roster.Claim.Age is measured
	rivals       []*rival      // the known rivals, the most recently named first
	// heldRecord is the newest record of a rival that a member is known to store for our identity. Members
	// accept our record only if it is newer.
	heldRecord   roster.Record
	heldHasEnded bool // the process that signed heldRecord has ended

	nextChallenge time.Duration // when to send the next challenge; unused while active
	deadline      time.Duration // when the rival counts as gone; unused while active
	isForwarded   bool          // a member forwards the current challenge to the rival
	unanswered    int           // number of challenges that have timed out
	serveAt       time.Duration // streams are not served before this time; see serveDelay
	winner        *rival        // the rival to which this process has yielded; nil unless waiting
	waitTimeout   time.Duration // how long to wait for the winner's response; at least winnerTimeout
	waitEndedAt   time.Duration // when this process last stopped waiting, or 0 if it never has
}

// rival is another process with this host's identity. It may have ended long ago.
type rival struct {
	record               roster.Record // the rival's newest known record
	isNamed              bool          // our records name this rival
	isChallenged         bool          // the current challenge is addressed to this rival
	respondedToHandshake bool          // the rival has responded to a handshake since it was challenged
	isSettled            bool          // the rival has ended, or has the worse claim
	responses            int           // number of the rival's records that have named this process
}

// hasOpenChallenge reports whether this process is still waiting for the rival's response.
func (r *rival) hasOpenChallenge() bool { return r.isChallenged && !r.isSettled }

// sighting is a rival's record, together with what its source says about the rival.
type sighting struct {
	record          roster.Record
	isHeld          bool // a member stores this record as the newest one of our identity
	hasEnded        bool // the rival has most likely ended
	isForwarded     bool // the member that stores the record forwards challenges
	isFromHandshake bool // the rival itself has just sent the record in a handshake
}

// reaction lists the actions that the caller has to carry out, in the order of the fields.
type reaction struct {
	epoch     uint64 // move to this epoch; 0 means no change
	rekey     bool   // generate a new WireGuard key, because members have replaced ours with the rival's
	sign      bool   // sign a new record with the current claim
	send      bool   // send that record to some members and to the rival
	reconnect bool   // contact the members again
}

// forRecord returns the claim to put into a record that is signed now.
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

// noteMemberMet records that a handshake with a member has completed. The first one restarts the age.
func (c *claim) noteMemberMet(now time.Duration) {
	if !c.hasMetMember {
		c.hasMetMember = true
		c.ageStart = now
	}
}

// mayServe reports whether this process may serve the streams of other members.
func (c *claim) mayServe(now time.Duration) bool { return c.state == active && now >= c.serveAt }

// observe updates the claim with a rival's record, and returns what the caller has to do. own is the newest
// record of this process.
func (c *claim) observe(now time.Duration, own roster.Record, s sighting) (r reaction) {
	other, isNewer := c.trackRival(s.record)
	if s.isHeld && compareRecords(s.record, c.heldRecord) >= 0 {
		c.heldRecord = s.record
		c.heldHasEnded = s.hasEnded
	}
	other.respondedToHandshake = other.respondedToHandshake || s.isFromHandshake
	c.isForwarded = c.isForwarded || s.isForwarded

	// Anybody can replay an old record. Only a new record that names this process proves that the rival is
	// running. A rival's challenge counts as a response too.
	isResponse := isNewer && !s.record.Leaving && s.record.Claim.Names(c.start)
	if isResponse {
		other.responses++
	}

	isPending := other.isChallenged && !s.hasEnded
	rivalLosesByBoard := s.isHeld && s.record.Claim.OtherBoard && !c.otherBoard
	switch {
	case c.state == waiting:
		return c.observeWhileWaiting(now, other, s, isNewer, isResponse)
	case isResponse && c.yieldsTo(now, other):
		return c.yield(now, other)
	case isResponse:
		// Our claim is better. Respond, so that the rival yields or keeps waiting.
		other.isSettled = true
		c.heldHasEnded = false
		c.nameRival(other)
		r.sign = true
		// A waiting rival has yielded already, so the response is not urgent. Gossip brings the new record to
		// the members, and the rival gets it in the handshake of its next challenge.
		r.send = !s.record.Claim.Waiting
	case other.isSettled || isPending:
		// This rival is dealt with, or is being challenged already.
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
	case !other.isNamed && (s.isFromHandshake || rivalLosesByBoard):
		// The rival is running, or is on different hardware and so has the worse claim. Tell it immediately,
		// because an idle rival would notice this process only after a timeout.
		c.nameRival(other)
		r.sign = true
		r.send = true
	}

	if c.state == challenging && !slices.ContainsFunc(c.rivals, (*rival).hasOpenChallenge) {
		return c.endChallenge(own)
	}
	return c.supersedeHeld(own, r)
}

// mustChallenge reports whether this process has to challenge the rival that signed held, a record that a
// member stores. Without a challenge this process stays active, and a rival that is still running will object.
func (c *claim) mustChallenge(now time.Duration, own, held roster.Record) bool {
	if c.otherBoard != held.Claim.OtherBoard {
		// Only one of the two processes is on the original hardware, and it has the better claim. There are
		// three cases:
		//   - This process is on the original hardware. It would win, so it needs no challenge.
		//   - The rival is on the original hardware, and held is not older than own. This process always
		//     challenges, because supersedeHeld would otherwise displace the rival with the better claim.
		//   - The rival is on the original hardware, and held is older than own. The usual limits below apply.
		if !c.otherBoard || compareRecords(held, own) >= 0 {
			return c.otherBoard
		}
	}
	return c.unanswered < maxUnanswered && (!c.hasMetMember || now-c.ageStart < challengeWindow)
}

// yieldsTo reports whether a rival that has just responded has the better claim.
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
	// The older process wins. But the rival has aged while its record was in transit, so if the ages are
	// close, each process believes that it is the older one. The process with the smaller Start then has to
	// yield.
	lead := now - c.ageStart - theirs.Age
	tie := other.responses > 2 && lead < initialTieMargin<<min(other.responses-3, 8)
	hasSmallerStart := bytes.Compare(c.start[:], other.record.Start[:]) < 0
	return lead < 0 || (tie && hasSmallerStart)
}

// yield enters the waiting state, with other as the winner.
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

// observeWhileWaiting is the part of observe for the waiting state. Each sign that the winner is running
// extends the deadline.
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

// tick repeats a challenge or handles a timeout, if one is due. The caller calls it again at nextTick.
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

// nextTick returns the time of the next timed event. ok is false if there is none.
func (c *claim) nextTick(now time.Duration) (at time.Duration, ok bool) {
	if c.state == active {
		return c.serveAt, now < c.serveAt
	}
	return min(c.deadline, c.nextChallenge), true
}

// giveUpChallenge handles a challenge that has timed out without a response.
func (c *claim) giveUpChallenge(now time.Duration, own roster.Record) reaction {
	for _, other := range c.rivals {
		if other.hasOpenChallenge() && other.respondedToHandshake && !other.record.Claim.Waiting {
			return c.yield(now, other) // the rival is running, although it has not answered the challenge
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

// endChallenge returns from the challenging state to the active state.
func (c *claim) endChallenge(own roster.Record) reaction {
	c.state = active
	for _, other := range c.rivals {
		other.isChallenged = false
	}
	return c.supersedeHeld(own, reaction{sign: true, reconnect: true})
}

// endWaiting returns from the waiting state to the active state. The process behaves as if it had just
// started, so it sends a new challenge if a member still holds a rival's record.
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

// supersedeHeld adds a move to a later epoch to r, if members hold a rival's record that is not older than
// ours. They would ignore our records otherwise.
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

// trackRival returns the rival that signed a record, and adds that rival if it is unknown. isNewer reports
// whether the record is newer than all earlier ones of that rival.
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
		// Prefer to drop a rival that has never responded. If we forgot a rival that has responded, replays
		// of its old responses would count as new.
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

// nameRival moves a rival to the front of the list, so that our next record names it.
func (c *claim) nameRival(other *rival) {
	other.isNamed = true
	c.rivals = slices.Insert(slices.DeleteFunc(c.rivals, func(listed *rival) bool { return listed == other }), 0, other)
}

// rivalAddresses returns the endpoints of the most recently named rival.
func (c *claim) rivalAddresses() []netip.AddrPort {
	if len(c.rivals) == 0 {
		return nil
	}
	return c.rivals[0].record.Endpoints
}

func compareRecords(a, b roster.Record) int {
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Sequence, b.Sequence))
}

// hadSameAddress reports whether the process that signed earlier had the same address as this process. If so,
// it has ended, because two processes cannot share an address. seenAs is the address of this process as a
// member sees it.
func hadSameAddress(earlier, own roster.Record, seenAs netip.AddrPort) bool {
	seen := seenAs.Addr()
	isSameKubeSpanAddr := seen.IsValid() && seen == earlier.KubeSpan
	if slices.Contains(earlier.Endpoints, seenAs) || isSameKubeSpanAddr {
		return true
	}

	// A NAT router may have chosen a different port, and the host may have a new IPv6 address. In that case
	// the earlier record must contain all of our IPv4 addresses. It must also be from the same network,
	// because two sites may use the same private addresses.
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
