package restart

import (
	"bufio"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"sync/atomic"
	"testing"
	"time"
)

// Numbers is one direction of traffic. Each line has a sequence number and a checksum, so it can be verified even
// if earlier data was lost.
type Numbers struct {
	Way     string
	sent    atomic.Int64 // last number written
	last    atomic.Int64 // highest number received
	Bytes   atomic.Uint64
	longest atomic.Int64 // longest pause between received lines, in ns
	sending atomic.Bool

	// Owned by the receiver. Read these only after it has stopped.
	came, Doubled, Reordered, Torn int
	seen                           map[int64]bool
}

func newNumbers(way string) *Numbers { return &Numbers{Way: way, seen: map[int64]bool{}} }

// numberPause is the interval between lines, which gives 10 kB/s.
const numberPause = 2 * time.Millisecond

func (f *Numbers) line(n int64) string {
	text := fmt.Sprintf("%010d", n)
	return fmt.Sprintf("%s %08x\n", text, crc32.ChecksumIEEE([]byte(f.Way+text)))
}

func (f *Numbers) send(t *testing.T, w io.Writer, stop <-chan struct{}) {
	f.sending.Store(true)
	defer f.sending.Store(false)
	tick := time.NewTicker(numberPause)
	defer tick.Stop()
	for n := int64(1); ; n++ {
		size, err := io.WriteString(w, f.line(n))
		if err != nil {
			t.Errorf("%s: write line %d: %v", f.Way, n, err)
			return
		}
		f.Bytes.Add(uint64(size))
		f.sent.Store(n)
		select {
		case <-stop:
			return
		case <-tick.C:
		}
	}
}

func (f *Numbers) receive(t *testing.T, r io.Reader) {
	lines := bufio.NewReader(r)
	before := time.Now()
	for {
		text, err := lines.ReadString('\n')
		if err != nil {
			if !os.IsTimeout(err) {
				t.Errorf("%s: read after line %d: %v", f.Way, f.last.Load(), err)
			}
			return
		}

		if pause := time.Since(before); int64(pause) > f.longest.Load() {
			f.longest.Store(int64(pause))
		}
		before = time.Now()

		// If a gap cut off the end of a line, the fragment may be followed by a complete line.
		const size = len("0000000000 00000000\n")
		whole := text[max(0, len(text)-size):]
		var n int64
		if _, err := fmt.Sscanf(whole, "%d", &n); err != nil || f.line(n) != whole {
			f.Torn++
			continue
		}
		if len(text) > size {
			f.Torn++
		}

		f.came++
		switch {
		case f.seen[n]:
			f.Doubled++
		case n < f.last.Load():
			f.Reordered++
		}
		f.seen[n] = true
		f.last.Store(max(n, f.last.Load()))
	}
}

// Missing returns the number of lines that were sent but not received.
func (f *Numbers) Missing() int { return int(f.sent.Load()) - len(f.seen) }

// String summarizes the counts.
func (f *Numbers) String() string {
	return fmt.Sprintf("%d sent, %d missing, %d doubled, %d reordered, %d torn", f.sent.Load(), f.Missing(), f.Doubled, f.Reordered, f.Torn)
}
