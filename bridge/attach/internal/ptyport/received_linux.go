package ptyport

import (
	"sync"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/line"
)

// sampleSize is the number of bytes that a sample keeps. It is twice the longest Modbus frame, so that a sample
// holds a whole frame even while the next one is arriving.
const sampleSize = 512

// sample holds the latest bytes from the device, to judge whether the line settings work. It is safe for
// concurrent use.
type sample struct {
	mu     sync.Mutex
	data   []byte      // at most sampleSize bytes
	parity line.Parity // the device's parity at the last call of looksValid
}

func (s *sample) add(p []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p = p[max(0, len(p)-sampleSize):]
	excess := max(0, len(s.data)+len(p)-sampleSize)
	s.data = append(append(s.data[:0], s.data[excess:]...), p...)
}

func (s *sample) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.data = s.data[:0]
}

// looksValid reports whether the device has sent text or a Modbus frame. It cannot tell other binary protocols from
// garbled data. parity is the device's current parity: bytes that arrived with another one prove nothing.
func (s *sample) looksValid(parity line.Parity) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if parity != s.parity {
		s.parity = parity
		s.data = s.data[:0]
	}
	return isText(s.data) || modbus.ContainsFrame(s.data)
}

// isText reports whether more than three quarters of p are ASCII text. That allows for a few control characters and
// degree signs. Text that is sent with 7E1 and read with 8N1 has the top bit set in about half of its bytes.
func isText(p []byte) bool {
	n := 0
	for _, b := range p {
		if (' ' <= b && b <= '~') || b == '\r' || b == '\n' || b == '\t' {
			n++
		}
	}
	return 4*n > 3*len(p)
}
