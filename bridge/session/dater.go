package session

import (
	"slices"
	"time"
)

// The allowance is how much later than max_stale a command may reach the driver. It is MinAllowance plus twice the
// shortest recent round trip, and at most MaxAllowance.
const (
	MinAllowance = time.Second
	MaxAllowance = 7 * time.Second
)

const (
	// The clocks of two hosts are assumed to drift apart by at most one part in maxDrift.
	maxDrift = 1000
	// clockPingInterval is the longest time without a PING while frames are being sent anyway. The PONG renews the
	// round trip and the reading of the owner's clock.
	clockPingInterval = time.Minute
	// slowAccept is how much longer than a round trip the handshake may take, before its reading counts as delayed.
	slowAccept = MinAllowance / 2
	// clockRounding allows for the rounding of two readings to milliseconds.
	clockRounding = 2
	// oldestDate keeps a date within the range of a clock that wraps around.
	oldestDate = 20 * 24 * time.Hour
)

// ownerTime converts the consumer's time to the owner's clock. It is never ahead of that clock, so a date can only
// be too early: by the travel time of the least delayed reading, plus the drift since then.
type ownerTime struct {
	isKnown bool
	millis  uint32        // the least delayed reading
	at      time.Duration // when it arrived
}

// of returns the owner's clock at the time t, which is not after now.
func (o *ownerTime) of(t, now time.Duration) uint32 {
	drift := (now - o.at) / maxDrift
	return o.millis + uint32((t - o.at - drift).Milliseconds())
}

// update considers a reading that the owner took between askedAt and now. It reports whether earlier readings
// still count. They do not if the owner's clock has stopped in the meantime, as that of a virtual machine can.
func (o *ownerTime) update(millis uint32, askedAt, now time.Duration) (isConsistent bool) {
	isConsistent = o.isKnown && int32(o.of(askedAt, now)-millis) <= clockRounding
	if !isConsistent || int32(millis-o.of(now, now)) > 0 {
		*o = ownerTime{isKnown: true, millis: millis, at: now}
	}
	return isConsistent
}

// dater is the consumer's side of dated commands. It dates each write on the owner's clock, and drops the unsent
// commands that would arrive too late.
type dater struct {
	isOn     bool // the owner of the latest stream checks dates
	clock    ownerTime
	limit    time.Duration // the owner's max_stale; with 0, no dates are sent
	shortest time.Duration // the shortest recent round trip
	// isUnconfirmed means that no PONG has measured a round trip lately, so shortest may be the length of an outage.
	isUnconfirmed bool

	askedAt    time.Duration // when the last OPEN or PING was sent that has got its response
	needsPong  bool          // the only reading of the clock may be delayed, so no bytes are sent before a PONG
	isExcusing bool          // see OwnerClock.IsExcusing
	dropped    uint32        // the last OwnerClock.Dropped

	hasExcuse bool
	excusedAt time.Duration // earlier writes count as made at this time

	keepsWritesWhole bool // see KeepWritesWhole
}

// StartDating makes a consumer's End date its commands on the next stream, in place of SetMaxStale and SetStamping.
// clock is from the ACCEPT, and nil if the owner checks no dates. handshake is the time since the OPEN was sent.
// Call SetShortestRoundTrip first, and Connect afterwards.
func (e *End) StartDating(now time.Duration, clock *OwnerClock, handshake time.Duration) {
	d := &e.dater
	d.isOn = clock != nil
	d.limit = 0
	d.needsPong = false
	e.out.datedLimit = 0
	if clock == nil {
		return
	}

	inNetwork := max(0, handshake-time.Duration(clock.HeldMillis)*time.Millisecond)
	d.askedAt = now - inNetwork
	hasEarlierReading := d.readClock(now, *clock, &e.out)
	e.out.maxStale = 0

	// A command has waited for the handshake, and a delayed reading makes its date too early by as much again. The
	// wait for a better reading takes a round trip too, so it helps only a command that would otherwise expire.
	mayBeDelayed := !hasEarlierReading && inNetwork > d.shortest+slowAccept
	d.needsPong = mayBeDelayed && 2*inNetwork > d.limit+d.allowance()
}

// SetShortestRoundTrip sets the round trip from which the allowance is derived.
func (d *dater) SetShortestRoundTrip(roundTrip time.Duration) {
	d.shortest = roundTrip
	d.isUnconfirmed = false
}

// DoubtRoundTrip says that an outage may have inflated the shortest round trip. Until the next SetShortestRoundTrip,
// the End drops the unsent commands that would be late on a fast link.
func (d *dater) DoubtRoundTrip() { d.isUnconfirmed = true }

// Excuse makes the commands that were written before the time at count as written then. It is for a wait that ended
// before the session began.
func (d *dater) Excuse(at time.Duration) {
	d.hasExcuse = true
	d.excusedAt = at
}

// CommandLimit returns the max_stale that applies to this side's bytes, with or without dates.
func (e *End) CommandLimit() time.Duration { return max(e.out.maxStale, e.dater.limit) }

// IsExpired reports whether the owner would certainly drop a dated command of this age.
func (d *dater) IsExpired(age time.Duration) bool {
	return d.limit > 0 && !d.isExcusing && age > d.limit+d.allowance()
}

func (d *dater) allowance() time.Duration { return min(MinAllowance+2*d.shortest, MaxAllowance) }

// isWaiting reports whether bytes must wait for a better reading of the owner's clock.
func (d *dater) isWaiting() bool { return d.needsPong && d.limit > 0 }

// writtenAt returns the time from which the age of b counts.
func (d *dater) writtenAt(b burst, now time.Duration) time.Duration {
	at := max(b.writtenAt(), now-oldestDate)
	if d.hasExcuse {
		return max(at, d.excusedAt)
	}
	return at
}

// shift moves the dater's times into the past, after a suspend.
func (d *dater) shift(slept time.Duration) {
	d.clock.at -= slept
	d.askedAt -= slept
	d.excusedAt -= slept
}

// handleClock applies a CLOCK frame.
func (e *End) handleClock(now time.Duration, payload []byte) Event {
	if !e.dater.isOn || len(payload) < clockSize {
		return Event{}
	}

	clock, isFinal := parseClock(payload)
	e.dater.readClock(now, clock, &e.out)
	e.stop.isAckFinal = isFinal
	return Event{Clock: clock, HasClock: true}
}

// readClock applies a reading from ACCEPT or CLOCK. It returns the result of ownerTime.update.
func (d *dater) readClock(now time.Duration, clock OwnerClock, s *sender) bool {
	d.limit = min(time.Duration(clock.LimitMillis)*time.Millisecond, maxAge)
	d.isExcusing = clock.IsExcusing
	s.datedLimit = d.limit

	// The owner cannot have dropped more than it has not acknowledged.
	s.dropped += uint64(min(clock.Dropped-d.dropped, uint32(s.buffered())))
	d.dropped = clock.Dropped

	return d.clock.update(clock.Millis, d.askedAt, now)
}

// notePong records that the PING from the time sentAt has got its response. A CLOCK follows that PONG.
func (d *dater) notePong(sentAt time.Duration) {
	d.askedAt = sentAt
	d.needsPong = false
}

// skipExpired drops the next unsent bursts as long as the owner would drop them, or nearly so. That leaves the link
// to the commands that are still in time. It also keeps an unconfirmed round trip from excusing a late command.
func (d *dater) skipExpired(now time.Duration, s *sender) {
	if d.limit == 0 || d.isExcusing {
		return
	}

	first := s.firstUnsent()
	next := first
	for ; next < len(s.bursts); next++ {
		s.splitAtFrameEnd(next)
		b := s.bursts[next]
		if !d.isTooOld(b, now) {
			break
		}

		unsent := offsetRange{max(b.From, s.next), b.Until}
		s.dropped += unsent.Until - unsent.From - uint64(s.controlsIn(unsent))
		s.addSkip(unsent)
	}
	if next == first {
		return
	}

	if partlySent := &s.bursts[first]; partlySent.From < s.next {
		partlySent.Until = s.next
		first++
	}
	s.bursts = slices.Delete(s.bursts, first, next)
}

// isTooOld reports whether b is too old to be sent, given that the owner excuses no wait.
func (d *dater) isTooOld(b burst, now time.Duration) bool {
	age := now - d.writtenAt(b, now)
	if d.isUnconfirmed && age > d.limit+MinAllowance {
		return true // if the link is really that slow, b would expire while it waited for the PONG
	}
	if b.Continues || b.IsTransfer {
		return age > d.limit+d.allowance()
	}

	// The two round trips are for setting up a session.
	sinceLastWrite := age - (b.Last - b.First)
	return sinceLastWrite > d.limit+d.allowance()-MinAllowance
}

// appendDated is like sender.appendFrame, but precedes a DATA frame with its date.
func (d *dater) appendDated(now time.Duration, dst []byte, s *sender, limit uint64) []byte {
	d.skipExpired(now, s)
	i := s.firstUnsent()
	if i == len(s.bursts) || s.bursts[i].From > s.next || s.isControl(s.next) {
		if i < len(s.bursts) && s.bursts[i].From > s.next {
			limit = min(limit, s.bursts[i].From)
		}
		return s.appendFrame(dst, limit)
	}

	s.splitAtFrameEnd(i)
	b := s.bursts[i]
	limit = min(limit, b.Until)
	if !d.keepsWritesWhole {
		limit = min(limit, s.next+TransferSize) // on a slow link, a longer frame would look like a lack of progress
	}
	d.isExcusing = d.isExcusing || b.IsTransfer // until the owner reports otherwise

	dst = appendWritten(dst, Date{
		Millis:     d.clock.of(d.writtenAt(b, now), now),
		Allowance:  d.allowance(),
		Continues:  b.Continues || b.From < s.next,
		IsTransfer: b.IsTransfer,
	})
	return s.appendFrame(dst, limit)
}

// KeepWritesWhole says whether several consumers may write to the device. They take turns frame by frame, so a
// session with dates must then not split a write into smaller frames than a session without them.
func (d *dater) KeepWritesWhole(isShared bool) { d.keepsWritesWhole = isShared }

// firstUnsent returns the index of the first burst that has unsent bytes, or the number of bursts.
func (s *sender) firstUnsent() int {
	i, _ := slices.BinarySearchFunc(s.bursts, s.next, func(b burst, next uint64) int {
		if b.Until <= next {
			return -1
		}
		return 1
	})
	return i
}

func (s *sender) isControl(offset uint64) bool {
	return s.controlsIn(offsetRange{offset, offset + 1}) > 0
}

// addSkip marks a range as dropped.
func (s *sender) addSkip(k offsetRange) {
	i := len(s.skips)
	for i > 0 && s.skips[i-1].From > k.From {
		i--
	}

	if i > 0 && s.skips[i-1].Until == k.From {
		s.skips[i-1] = offsetRange{max(s.skips[i-1].From, s.base), k.Until}
		return
	}
	s.skips = slices.Insert(s.skips, i, k)
}

// splitAtFrameEnd checks whether the unsent burst i begins inside a frame of the device's protocol. If so, the rest
// of that frame becomes a burst of its own, which continues the previous command.
func (s *sender) splitAtFrameEnd(i int) {
	b := s.bursts[i]
	if s.framing.Rest == nil || b.Continues || b.From < s.next {
		return
	}

	maxFrame := uint64(s.framing.MaxFrame)
	from := max(s.base, b.From-min(b.From, maxFrame))
	var p []byte
	if from == s.base {
		p = slices.Clone(s.lastAcked)
	}
	border := len(p) + int(b.From-from)
	rest, _ := s.framing.Rest(s.appendRange(p, from, min(s.end, b.From+maxFrame)), border)
	if rest == 0 {
		return
	}

	s.bursts[i].Continues = true
	if frameEnd := b.From + uint64(rest); frameEnd < b.Until && len(s.bursts) < maxBursts {
		s.bursts[i].Until = frameEnd
		b.From = frameEnd
		s.bursts = slices.Insert(s.bursts, i+1, b)
	}
}
