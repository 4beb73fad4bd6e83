package session

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// A burst approximates one frame of the device's protocol. A program usually writes such a frame in one
// call, and the driver returns it in a few reads that follow each other closely.
const (
	// BurstPause is the pause between writes that ends a burst. It is longer than the 16 ms latency
	// timer of an FTDI chip.
	BurstPause = 20 * time.Millisecond
	// MaxBurst is the longest duration of a burst. It matters for a writer that never pauses.
	MaxBurst = 250 * time.Millisecond
	// maxBursts is the maximum number of buffered bursts. See noteBurst for further writes.
	maxBursts = 1024
)

// burst is a range of bytes that were written without a pause. The range may include controls.
type burst struct {
	offsetRange
	First time.Duration `cbor:"3,keyasint"` // time of its first write
	Last  time.Duration `cbor:"4,keyasint"` // time of its last write
	// AgeLimit is from End.WriteWithin. If it is 0, the sender's maxStale applies.
	AgeLimit time.Duration `cbor:"5,keyasint,omitempty"`
	// OutageAge is the value at the time Last.
	OutageAge time.Duration `cbor:"6,keyasint,omitempty"`
	// Age is that of the first write at the time First. Continues means that the burst belongs to the same command as
	// the bytes before it.
	Age        time.Duration `cbor:"7,keyasint,omitempty"`
	Continues  bool          `cbor:"8,keyasint,omitempty"`
	IsTransfer bool          `cbor:"9,keyasint,omitempty"`
}

// offsetRange contains the offsets From ≤ offset < Until.
type offsetRange struct {
	From  uint64 `cbor:"1,keyasint"`
	Until uint64 `cbor:"2,keyasint"`
}

// noteBurst adds the n bytes that were just written to the last burst, or starts a new burst with them.
// If the list is full and has no stale bursts to merge, the bytes join the last burst and share its age.
func (s *sender) noteBurst(now time.Duration, n int, ageLimit time.Duration, from origin) {
	next := burst{
		offsetRange: offsetRange{s.end - uint64(n), s.end}, First: now, Last: now, AgeLimit: ageLimit,
		OutageAge: from.outageAge, Age: from.age, Continues: from.continues, IsTransfer: from.isTransfer,
	}
	if len(s.bursts) == 0 {
		s.bursts = append(s.bursts, next)
		return
	}

	last := &s.bursts[len(s.bursts)-1]
	switch {
	case !from.begins && last.isContinuedBy(next) && !s.hasSkipAfter(*last):
		last.OutageAge = max(last.OutageAge, from.outageAge)
		last.IsTransfer = last.IsTransfer || from.isTransfer
	case len(s.bursts) < maxBursts || s.mergeStale(now):
		s.bursts = append(s.bursts, next)
		return
	default:
		last.OutageAge = max(last.outageAgeAt(now), from.outageAge)
	}
	last.Until = s.end
	last.Last = now
}

// isContinuedBy reports whether the write next belongs to b. Bytes with their own age limit never do.
func (b burst) isContinuedBy(next burst) bool {
	hasOwnLimit := b.AgeLimit != 0 || next.AgeLimit != 0
	followsClosely := next.First-b.Last <= BurstPause && next.First-b.First <= MaxBurst
	hasSameAge := (next.OutageAge-b.OutageAge).Abs() <= BurstPause && (next.writtenAt()-b.writtenAt()).Abs() <= MaxBurst
	return !hasOwnLimit && followsClosely && hasSameAge
}

func (b burst) outageAgeAt(now time.Duration) time.Duration { return now - b.Last + b.OutageAge }

// writtenAt returns the earliest time at which the program can have made the first write of b. In a session that 0.8.0
// has saved, only OutageAge is set.
func (b burst) writtenAt() time.Duration {
	if b.Age == 0 {
		return b.First - b.OutageAge
	}
	return b.First - b.Age
}

// hasSkipAfter reports whether any bytes after b have been dropped.
func (s *sender) hasSkipAfter(b burst) bool {
	return len(s.skips) > 0 && s.skips[len(s.skips)-1].Until > b.Until
}

// mergeStale makes room in the list by merging the newest two unsent neighbours that are both stale. It reports
// whether there were any.
func (s *sender) mergeStale(now time.Duration) bool {
	for i := len(s.bursts) - 2; i >= 0; i-- {
		first, second := &s.bursts[i], s.bursts[i+1]
		if first.From < s.next || s.hasSkipAfter(*first) {
			return false
		}
		if s.isMergeable(*first, now) && s.isMergeable(second, now) {
			second.From = first.From
			second.First = first.First
			second.Age = first.Age
			second.Continues = first.Continues
			s.bursts = slices.Replace(s.bursts, i, i+2, second)
			return true
		}
	}
	return false
}

// isMergeable reports whether b is so old that its exact age no longer matters.
func (s *sender) isMergeable(b burst, now time.Duration) bool {
	if s.datedLimit > 0 {
		return now-b.Last+b.Age > s.datedLimit
	}
	return s.isStale(b, now)
}

// isStale reports whether b is too old to be sent, in a session without dates.
func (s *sender) isStale(b burst, now time.Duration) bool {
	limit := cmp.Or(b.AgeLimit, s.maxStale)
	return limit > 0 && b.outageAgeAt(now) > limit
}

// hasStale reports whether any completely unsent burst is too old.
func (s *sender) hasStale(now time.Duration) bool {
	return slices.ContainsFunc(s.bursts, func(b burst) bool { return b.From >= s.next && s.isStale(b, now) })
}

// expire drops the bursts that are too old, and counts their bytes in s.dropped. offset is the next
// offset that the receiver expects. If the receiver already has part of a burst, the rest is sent
// however old it is, because half a command is worse than a late one. Offsets do not change, because
// appendFrame sends a SKIP in place of the dropped bytes. Controls within a dropped burst are still
// sent.
func (s *sender) expire(now time.Duration, offset uint64) {
	s.alignBursts(offset)
	first := 0
	for first < len(s.bursts) && s.bursts[first].From < offset {
		first++
	}
	kept := s.bursts[:first]
	for _, b := range s.bursts[first:] {
		if !s.isStale(b, now) {
			kept = append(kept, b)
			continue
		}
		s.dropped += b.Until - b.From - uint64(s.controlsIn(b.offsetRange))
		s.skips = append(s.skips, b.offsetRange)
	}
	s.bursts = kept
	// An earlier call may have dropped a later burst that had a shorter age limit.
	slices.SortFunc(s.skips, func(a, b offsetRange) int { return cmp.Compare(a.From, b.From) })
}

// Framing tells a sender where the frames of the device's protocol end. With the zero value, the sender
// relies on pauses alone.
type Framing struct {
	// MaxFrame is the length of the longest frame, in bytes.
	MaxFrame int
	// Rest finds the frame that contains p[border-1], and returns how many of its bytes lie at or after
	// border. found is false if that byte is not part of a complete frame.
	Rest func(p []byte, border int) (n int, found bool)
}

// SetFraming makes the End drop stale bytes only in whole frames, even if a frame was written with a
// pause in it. Save does not store this setting.
func (e *End) SetFraming(f Framing) { e.out.framing = f }

// alignBursts moves each burst boundary that falls inside a frame to the end of that frame. The rest of
// a frame is then sent or dropped together with its start. The receiver already has everything before
// offset. If it has the start of a frame, the rest of that frame is never dropped.
func (s *sender) alignBursts(offset uint64) {
	if s.framing.Rest == nil || len(s.bursts) == 0 {
		return
	}

	p := s.appendBuffered(slices.Clone(s.lastAcked), s.end)
	aligned := s.bursts[:0]
	for _, b := range s.bursts {
		from := max(b.From, offset)
		if from >= b.Until {
			// The receiver has this burst, but has not acknowledged all of it. Keep it, because a consumer that
			// restarts with Save and Restore requests its undelivered bytes again.
			aligned = append(aligned, b)
			continue
		}

		if rest, found := s.framing.Rest(p, len(s.lastAcked)+int(from-s.base)); found {
			border := min(from+uint64(rest), b.Until)
			if i := len(aligned) - 1; i >= 0 && aligned[i].Until == b.From {
				aligned[i].Until = border
			}
			b.From = border
		}
		if b.From < b.Until {
			aligned = append(aligned, b)
		}
	}
	s.bursts = aligned
}

// noteAcked saves the last acknowledged bytes before offset. alignBursts needs them to find the start of
// a frame.
func (s *sender) noteAcked(offset uint64) {
	if s.framing.Rest == nil {
		return
	}
	all := s.appendBuffered(s.lastAcked, offset)
	s.lastAcked = append(all[:0], all[max(0, len(all)-s.framing.MaxFrame):]...)
}

// appendBuffered appends the contents of the ring from base up to offset until.
func (s *sender) appendBuffered(dst []byte, until uint64) []byte {
	return s.appendRange(dst, s.base, until)
}

// appendRange appends the contents of the ring between two offsets.
func (s *sender) appendRange(dst []byte, from, until uint64) []byte {
	for at := from; at < until; {
		chunk := s.chunkAt(at, int(until-at))
		dst = append(dst, chunk...)
		at += uint64(len(chunk))
	}
	return dst
}

func (s *sender) controlsIn(b offsetRange) (n int) {
	for _, c := range s.controls {
		if b.From <= c.Offset && c.Offset < b.Until {
			n++
		}
	}
	return n
}

// nextSkip returns the number n of dropped offsets that start at s.next. If n is 0, until is the start
// of the next dropped range. Neither result extends past limit.
func (s *sender) nextSkip(limit uint64) (n, until uint64) {
	for _, k := range s.skips {
		switch {
		case k.Until <= s.next:
		case k.From <= s.next:
			n = min(k.Until, limit, s.next+math.MaxUint32) - s.next
			return n, limit
		default:
			return 0, min(k.From, limit)
		}
	}
	return 0, limit
}

// skippedBefore returns how many of the unacknowledged offsets before until were dropped.
func (s *sender) skippedBefore(until uint64) (n uint64) {
	for _, k := range s.skips {
		if from, to := max(k.From, s.base), min(k.Until, until); from < to {
			n += to - from
		}
	}
	return n
}

// pruneAcked removes the writes, bursts and skips that are completely acknowledged.
func (s *sender) pruneAcked() {
	n := 0
	for n < len(s.writeEnds) && s.writeEnds[n] <= s.base {
		n++
	}
	if n > 0 {
		s.writeEnds = append(s.writeEnds[:0], s.writeEnds[n:]...)
	}

	n = 0
	for n < len(s.bursts) && s.bursts[n].Until <= s.base {
		n++
	}
	if n > 0 {
		s.bursts = append(s.bursts[:0], s.bursts[n:]...)
	}

	n = 0
	for n < len(s.skips) && s.skips[n].Until <= s.base {
		n++
	}
	if n > 0 {
		s.skips = append(s.skips[:0], s.skips[n:]...)
	}
}

// AddSleep accounts for a suspend of the host, during which the caller's monotonic clock was stopped. It
// adds slept to the age of the buffered bytes, and to the age of incoming bytes that are still in the
// network. The liveness timers do not change.
func (e *End) AddSleep(slept time.Duration) {
	for i := range e.out.bursts {
		e.out.bursts[i].First -= slept
		e.out.bursts[i].Last -= slept
	}
	for _, c := range e.out.controls {
		if c.WrittenAt != nil {
			*c.WrittenAt -= slept
		}
	}
	e.transit.addSleep(slept)
	e.command.shift(slept)
	e.dater.shift(slept)
	e.stop.settledAt -= slept
}

// GiveUp marks all bytes that WriteWithin has accepted so far as stale, so that a resume drops them.
func (e *End) GiveUp() {
	for i, b := range e.out.bursts {
		e.out.bursts[i].AgeLimit = min(b.AgeLimit, time.Nanosecond)
	}
}

// Withdraw drops the bytes between two offsets as stale, and reports whether it did. They must be a burst of their
// own. Call it just before Connect, and only if the peer's next offset is at most from.
func (e *End) Withdraw(from, until uint64) bool {
	s := &e.out
	at := slices.IndexFunc(s.bursts, func(b burst) bool { return b.offsetRange == offsetRange{from, until} })
	if at < 0 || e.liveness.connected {
		return false
	}

	s.dropped += until - from
	s.addSkip(s.bursts[at].offsetRange)
	s.bursts = slices.Delete(s.bursts, at, at+1)
	return true
}
