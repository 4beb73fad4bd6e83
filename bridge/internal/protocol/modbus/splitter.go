package modbus

import (
	"slices"
	"time"
)

const (
	// programSilence is the silence that ends a request of unknown size. It can be short, because programs write a
	// request in one piece.
	programSilence = 5 * time.Millisecond
	// staleAfter is how long an incomplete request is kept while waiting for its remaining bytes.
	staleAfter = time.Second
)

// Splitter finds the RTU requests in the bytes of a program, and drops all other bytes. It keeps
// at most the bytes of one frame. The zero value is ready. It is not safe for concurrent use.
type Splitter struct {
	pending    []byte        // bytes that do not form a request yet
	burstStart int           // index in pending of the first byte after the last silence
	lastByteAt time.Duration // when the last byte arrived
	isSearched bool          // pending was searched after a silence, and does not end with a request
}

// Split processes the program's next bytes. p is empty for a call at the Deadline. Split returns the requests that
// are now complete, and the number of bytes that it has dropped.
func (s *Splitter) Split(now time.Duration, p []byte) (requests [][]byte, dropped int) {
	if now >= s.lastByteAt+programSilence && !s.isSearched {
		s.isSearched = true
		if at := s.lastRequest(); at >= 0 {
			requests = append(requests, s.pending[at:])
			dropped = at
			s.pending = nil
		}
	}
	if now >= s.lastByteAt+staleAfter {
		dropped += len(s.pending)
		s.pending = nil
	}
	if len(p) == 0 {
		return requests, dropped
	}

	if s.isSearched {
		s.burstStart = len(s.pending)
	}
	s.lastByteAt = now
	s.isSearched = false

	all := slices.Concat(s.pending, p)
	rest := all
	for size := requestSize(rest); size > 0 && size <= len(rest) && IsFrame(rest[:size]); size = requestSize(rest) {
		requests = append(requests, rest[:size:size])
		rest = rest[size:]
	}

	surplus := max(len(rest)-maxFrame, 0)
	s.pending = slices.Clone(rest[surplus:])
	s.burstStart = max(s.burstStart-(len(all)-len(s.pending)), 0)
	return requests, dropped + surplus
}

// End processes the remaining bytes after the program's last write, without waiting for silence. Its results are
// those of Split.
func (s *Splitter) End() (requests [][]byte, dropped int) {
	return s.Split(s.lastByteAt+staleAfter, nil)
}

// lastRequest searches pending for a request that extends to the last byte. It returns the request's index, or -1.
func (s *Splitter) lastRequest() int {
	for at := range s.pending {
		p := s.pending[at:]
		size := requestSize(p)
		mayBeginHere := at == 0 || at == s.burstStart || size == len(p)
		// A frame that ends with a zero byte also has a valid CRC without that byte.
		lacksLastByte := size == len(p)+1
		if mayBeginHere && !lacksLastByte && IsFrame(p) {
			return at
		}
	}
	return -1
}

// Deadline returns when Split must be called again if no more bytes arrive. ok is false if no bytes are pending.
func (s *Splitter) Deadline() (at time.Duration, ok bool) {
	if s.isSearched {
		return s.lastByteAt + staleAfter, len(s.pending) > 0
	}
	return s.lastByteAt + programSilence, len(s.pending) > 0
}

// IsStuck reports whether the program has gone silent after bytes that do not form a request.
func (s *Splitter) IsStuck() bool { return s.isSearched && len(s.pending) > 0 }
