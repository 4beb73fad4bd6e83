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
func (s *sender) noteBurst(now time.Duration, n int, patience time.Duration) {
	if i := len(s.bursts) - 1; i >= 0 {
		b := &s.bursts[i]
		joins := patience == 0 && b.Patience == 0 && now-b.Last <= burstPause && now-b.First <= maxBurst
		if joins || len(s.bursts) >= maxBursts {
			b.Until, b.Last = s.end, now
			return
		}
	}
	s.bursts = append(s.bursts, burst{offsetRange{s.end - uint64(n), s.end}, now, now, patience})
}

// isStale reports whether b is too old to be sent.
func (s *sender) isStale(b burst, now time.Duration) bool {
	limit := cmp.Or(b.Patience, s.maxStale)
	return limit > 0 && now-b.Last > limit
}

// expire drops the bursts that are too old, and returns how many bytes they have. offset is
// the next one that the receiver expects. If the receiver already has a part of a burst, the
// rest is sent, however old it is: half a command is worse than a late one. Offsets do not
// change: frame sends a SKIP for the dropped bytes. Controls among them are kept.
func (s *sender) expire(now time.Duration, offset uint64) (dropped int) {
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

func (s *sender) controlsIn(b offsetRange) (n int) {
	for _, c := range s.controls {
		if b.From <= c.Offset && c.Offset < b.Until {
			n++
		}
	}
	return n
}

// skipped returns n, how many places from s.next on were dropped. If n is 0, until is where
// the next dropped ones begin. limit bounds both.
func (s *sender) skipped(limit uint64) (n, until uint64) {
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

// forget removes the entries of places before base from the lists.
func (s *sender) forget() {
	n := 0
	for n < len(s.writes) && s.writes[n] <= s.base {
		n++
	}
	if n > 0 {
		s.writes = append(s.writes[:0], s.writes[n:]...)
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

// GiveUp ends the patience of all bytes that WriteWithin has accepted so far.
func (e *End) GiveUp() {
	for i, b := range e.out.bursts {
		e.out.bursts[i].Patience = min(b.Patience, time.Nanosecond)
	}
}
