package modbus

import (
	"slices"
	"time"
)

const (
	// programSilence ends a request that has no known size. Programs write a request at once.
	programSilence = 5 * time.Millisecond
	// staleAfter is how long the begin of a request waits for the rest.
	staleAfter = time.Second
)

// Splitter finds the RTU requests in the bytes of a program, and drops all other bytes. It keeps
// at most the bytes of one frame. The zero value is ready. It is not safe for concurrent use.
type Splitter struct {
	pending    []byte        // bytes that are no request so far
	burstStart int           // where in rest the bytes after the last silence begin
	lastByteAt time.Duration // when the last byte came
	isSearched bool          // there was silence after rest, and it ends with no request
}

// Split takes the program's next bytes; p is empty for a call at the Deadline. It returns the
// requests that are whole now, and how many bytes it has dropped.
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

// End is Split after the program's last byte: it does not wait for silence.
func (s *Splitter) End() (requests [][]byte, dropped int) {
	return s.Split(s.lastByteAt+staleAfter, nil)
}

// lastRequest returns where in rest a request begins that ends with it; -1: nowhere.
func (s *Splitter) lastRequest() int {
	for at := range s.pending {
		p := s.pending[at:]
		size := requestSize(p)
		mayBeginHere := at == 0 || at == s.burstStart || size == len(p)
		// A frame that ends with the byte 0 has a right CRC without that byte too.
		lacksLastByte := size == len(p)+1
		if mayBeginHere && !lacksLastByte && IsFrame(p) {
			return at
		}
	}
	return -1
}

// Deadline returns when Split has to be called again, if no bytes come before.
func (s *Splitter) Deadline() (at time.Duration, ok bool) {
	if s.isSearched {
		return s.lastByteAt + staleAfter, len(s.pending) > 0
	}
	return s.lastByteAt + programSilence, len(s.pending) > 0
}

// IsStuck reports whether silence has followed bytes that are no request so far.
func (s *Splitter) IsStuck() bool { return s.isSearched && len(s.pending) > 0 }
