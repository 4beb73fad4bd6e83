package session

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// A burst is a guess at one frame of the device's protocol: an application writes it at
// once, and the driver returns it in a few pieces.
const (
	// burstPause without a write ends a burst. It is longer than the 16 ms of an FTDI
	// chip's latency timer.
	burstPause = 20 * time.Millisecond
	// maxBurst ends the burst of a writer that never pauses.
	maxBurst = 250 * time.Millisecond
	// maxBursts bounds the list of bursts. Further writes extend the last burst.
	maxBursts = 1024
)

// burst is a range of bytes that were written without a pause, with the controls among them.
type burst struct {
	offsetRange
	First time.Duration `cbor:"3,keyasint"` // time of its first write
	Last  time.Duration `cbor:"4,keyasint"` // time of its last write
	// Patience is the age from which this burst is dropped; 0: as the sender's maxStale says.
	Patience time.Duration `cbor:"5,keyasint,omitempty"`
}

// offsetRange contains the offsets From ≤ offset < Until.
type offsetRange struct {
	From  uint64 `cbor:"1,keyasint"`
	Until uint64 `cbor:"2,keyasint"`
}

// noteBurst adds n bytes, which were written now and end at s.end, to the last burst or to a
// new one. Bytes with a patience are always a burst of their own.
func (s *sender) noteBurst(now time.Duration, n int, ageLimit time.Duration) {
	if i := len(s.bursts) - 1; i >= 0 {
		b := &s.bursts[i]
		hasOwnLimit := ageLimit != 0 || b.Patience != 0
		continuesBurst := now-b.Last <= burstPause && now-b.First <= maxBurst
		if (!hasOwnLimit && continuesBurst) || len(s.bursts) >= maxBursts {
			b.Until = s.end
			b.Last = now
			return
		}
	}
	s.bursts = append(s.bursts, burst{offsetRange{s.end - uint64(n), s.end}, now, now, ageLimit})
}

// isStale reports whether b is too old to be sent.
func (s *sender) isStale(b burst, now time.Duration) bool {
	limit := cmp.Or(b.Patience, s.maxStale)
	return limit > 0 && now-b.Last > limit
}

// hasStale reports whether a burst that was not begun is too old.
func (s *sender) hasStale(now time.Duration) bool {
	return slices.ContainsFunc(s.bursts, func(b burst) bool { return b.From >= s.next && s.isStale(b, now) })
}

// expire drops the bursts that are too old, and returns how many bytes they have. offset is
// the next one that the receiver expects. If the receiver already has a part of a burst, the
// rest is sent, however old it is: half a command is worse than a late one. Offsets do not
// change: frame sends a SKIP for the dropped bytes. Controls among them are kept.
func (s *sender) expire(now time.Duration, offset uint64) (dropped int) {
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
		dropped += int(b.Until-b.From) - s.controlsIn(b.offsetRange)
		s.skips = append(s.skips, b.offsetRange)
	}
	s.bursts = kept
	// A later burst with less patience may have been dropped before.
	slices.SortFunc(s.skips, func(a, b offsetRange) int { return cmp.Compare(a.From, b.From) })
	return dropped
}

// Framing tells a sender where the frames of the device's protocol end. The zero value knows none.
type Framing struct {
	// MaxFrame is the length of the longest frame, in bytes.
	MaxFrame int
	// Rest returns how many bytes of p from border on belong to a frame that begins before border.
	// found is false if the byte before border is in no whole frame.
	Rest func(p []byte, border int) (n int, found bool)
}

// SetFraming makes a later Connect drop only whole frames, also those that were written with a pause
// in them. Save does not keep it.
func (e *End) SetFraming(f Framing) { e.out.framing = f }

// alignBursts moves each border between bursts that is inside a frame to the end of that frame. So
// the rest of a frame is sent or dropped with its start. The receiver has the places before offset.
// The rest of a frame that begins there belongs to no burst, and is always sent.
func (s *sender) alignBursts(offset uint64) {
	if s.framing.Rest == nil || len(s.bursts) == 0 {
		return
	}
	p := s.appendBuffered(slices.Clone(s.lastAcked), s.end)
	aligned := s.bursts[:0]
	for _, b := range s.bursts {
		from := max(b.From, offset)
		if from >= b.Until {
			aligned = append(aligned, b) // a receiver that restarts may ask for it again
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

// noteAcked keeps the last bytes before offset, which the peer has acknowledged, for alignBursts.
func (s *sender) noteAcked(offset uint64) {
	if s.framing.Rest == nil {
		return
	}
	all := s.appendBuffered(s.lastAcked, offset)
	s.lastAcked = append(all[:0], all[max(0, len(all)-s.framing.MaxFrame):]...)
}

// appendBuffered appends the places from base to until.
func (s *sender) appendBuffered(dst []byte, until uint64) []byte {
	for at := s.base; at < until; {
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

// nextSkip returns n, how many places from s.next on were dropped. If n is 0, until is where
// the next dropped ones begin. limit bounds both.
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

// pruneAcked removes the entries of places before base from the lists.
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

// AddSleep adds a time in which the caller's clock has stood still to the age of the waiting bytes, and of
// those that the network holds for this side. The timers that watch the stream are unchanged.
func AddSleep(e *End, slept time.Duration) {
	for i := range e.out.bursts {
		e.out.bursts[i].First -= slept
		e.out.bursts[i].Last -= slept
	}
	e.transit.addSleep(slept)
}

// GiveUp ends the patience of all bytes that WriteWithin has accepted so far.
func (e *End) GiveUp() {
	for i, b := range e.out.bursts {
		e.out.bursts[i].Patience = min(b.Patience, time.Nanosecond)
	}
}
