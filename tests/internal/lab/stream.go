package lab

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"sync"
	"time"
)

// Stream is one direction of a long pseudo-random transfer. The receiver regenerates the data, and no 8-byte word
// repeats, so it can tell whether bytes were lost or duplicated. Call Send and Receive once each, from separate
// goroutines.
type Stream struct {
	name string
	key  uint64
	size int

	mu       sync.Mutex
	arrivals []Arrival
}

// Arrival records one read by Receive.
type Arrival struct {
	At    time.Time
	Total int // total bytes received after this read
}

// NewStream returns a stream of size bytes, which must be a multiple of 8. key seeds its contents.
func NewStream(name string, key uint64, size int) *Stream {
	return &Stream{name: name, key: key, size: size}
}

// fill fills p with the stream's bytes starting at offset, which must be a multiple of 8.
func (s *Stream) fill(p []byte, offset int) {
	for i := 0; i < len(p); i += 8 {
		// SplitMix64 of a counter: no two words of a stream are the same.
		z := s.key + uint64((offset+i)/8+1)*0x9e3779b97f4a7c15
		z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
		z = (z ^ z>>27) * 0x94d049bb133111eb
		binary.LittleEndian.PutUint64(p[i:], z^z>>31)
	}
}

// block is the size of each write, in bytes.
const block = 4096

// Send writes the stream in equal parts, and waits for a value from released before each. It returns early if
// released is closed.
func (s *Stream) Send(w io.Writer, parts int, released <-chan struct{}) error {
	sent := 0
	for part := 1; part <= parts; part++ {
		if _, more := <-released; !more {
			return nil
		}

		until := s.size / 8 * part / parts * 8
		for sent < until {
			p := make([]byte, min(block, until-sent))
			s.fill(p, sent)
			n, err := w.Write(p)
			if err != nil {
				return fmt.Errorf("send %s: after %d of %d bytes: %w", s.name, sent+n, s.size, err)
			}
			sent += n
		}
	}
	return nil
}

// Receive reads and verifies the whole stream. At the first wrong byte, it returns an error that says whether data
// was lost, duplicated or corrupted.
func (s *Stream) Receive(r io.Reader) error {
	want := make([]byte, 0, block+8)
	got := 0
	for buffer := make([]byte, block); got < s.size; {
		n, err := r.Read(buffer)
		if n > s.size-got {
			return fmt.Errorf("receive %s: %d bytes too many", s.name, n-(s.size-got))
		}

		first := got / 8 * 8
		want = want[:(got+n-first+7)/8*8]
		s.fill(want, first)
		if expected := want[got-first:][:n]; !bytes.Equal(buffer[:n], expected) {
			i := 0
			for buffer[i] == expected[i] {
				i++
			}
			return fmt.Errorf("receive %s: byte %d of %d is wrong: %s", s.name, got+i, s.size, s.diagnose(buffer[i:n], got+i))
		}

		got += n
		if n > 0 {
			s.mu.Lock()
			s.arrivals = append(s.arrivals, Arrival{time.Now(), got})
			s.mu.Unlock()
		}
		if err != nil && got < s.size {
			return fmt.Errorf("receive %s: after %d of %d bytes: %w", s.name, got, s.size, err)
		}
	}
	return nil
}

// diagnose explains unexpected bytes at offset at, by finding where they belong in the stream.
func (s *Stream) diagnose(came []byte, at int) string {
	const reach, enough = 4 << 20, 8
	if len(came) < enough {
		return fmt.Sprintf("% x", came)
	}
	from := max(0, at-reach) / 8 * 8
	around := make([]byte, min(2*reach, (s.size-from)/8*8))
	s.fill(around, from)
	i := bytes.Index(around, came[:enough])
	switch {
	case i < 0:
		return fmt.Sprintf("% x is nowhere near in the stream", came[:enough])
	case from+i > at:
		return fmt.Sprintf("%d bytes were lost or come later", from+i-at)
	default:
		return fmt.Sprintf("the last %d bytes come again", at-from-i)
	}
}

// Arrivals returns the reads so far, oldest first.
func (s *Stream) Arrivals() []Arrival {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.arrivals[:len(s.arrivals):len(s.arrivals)]
}

// Total returns the number of bytes received and verified so far.
func (s *Stream) Total() int {
	if all := s.Arrivals(); len(all) > 0 {
		return all[len(all)-1].Total
	}
	return 0
}
