package session

import (
	"slices"
	"time"
)

// MaxBuffer is the most bytes that an owner buffers for one session in an outage. It holds 72 minutes of data at
// 9600 baud. The window still limits the bytes in flight, so the consumer needs no support for this.
const MaxBuffer = 4 << 20

// BufferSize returns how many unacknowledged bytes and controls e can hold. That is the window, unless ResizeBuffer
// has changed it.
func (e *End) BufferSize() int { return e.out.capacity() }

// ResizeBuffer lets e hold size bytes, which may be more than the window. A size of 0 restores the window, and frees
// the memory that the buffered bytes do not need. An End with a max_stale keeps its size, because it would drop the
// additional bytes anyway.
func (e *End) ResizeBuffer(size int) {
	s := &e.out
	if s.maxStale > 0 {
		return
	}

	s.enlargedTo = size
	if size == 0 {
		s.reallocate(s.buffered())
		s.writeEnds = slices.Clone(s.writeEnds)
	}
}

// PurgeBacklog drops the bytes of an enlarged buffer that lie beyond the window. Call it before End.AckAfterWritten
// when the peer purges its received bytes, because the ACK of that purge cannot wait for them. They have never been
// sent, so later bytes reuse their offsets. The controls among them are kept. PurgeBacklog returns the number of
// dropped bytes.
func (e *End) PurgeBacklog(now time.Duration) int {
	s := &e.out
	until := max(s.next, s.base+uint64(s.limit))
	if s.enlargedTo == 0 || s.end <= until {
		return 0
	}

	before := s.end
	s.end = until
	for i := range s.controls {
		if c := &s.controls[i]; c.Offset >= until {
			c.Offset = s.end
			s.end++
		}
	}

	s.writeEnds = slices.DeleteFunc(s.writeEnds, func(end uint64) bool { return end > until })
	s.bursts = slices.DeleteFunc(s.bursts, func(b burst) bool { return b.From >= until })
	if last := len(s.bursts) - 1; last >= 0 {
		s.bursts[last].Until = min(s.bursts[last].Until, until)
	}
	e.shortfallMeter.restartSample(now, &e.out, e.dater.dropped)
	return int(before - s.end)
}
