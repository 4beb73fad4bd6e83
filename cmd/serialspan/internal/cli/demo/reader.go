package demo

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"sync"
	"time"
)

// tally is what a reader has measured over a period.
type tally struct {
	received, lost, duplicated int64
	longestPause               time.Duration // the longest time between two readings
}

// plus returns the tally of both periods together.
func (t tally) plus(other tally) tally {
	return tally{
		received:     t.received + other.received,
		lost:         t.lost + other.lost,
		duplicated:   t.duplicated + other.duplicated,
		longestPause: max(t.longestPause, other.longestPause),
	}
}

// reader simulates a program that reads the meter. It uses the readings' numbers to detect lost and duplicated
// readings. It is safe for concurrent use.
type reader struct {
	mu          sync.Mutex
	highest     int64     // the highest number received, or 0 before the first reading
	lastArrival time.Time // when the reading with that number arrived
	current     tally     // the tally since the last period ended
	earlier     tally     // the sum of the tallies that endPeriod has returned
}

// read counts readings until port fails, ends or delivers a damaged line. It always returns an error.
func (r *reader) read(port io.Reader) error {
	lines := bufio.NewScanner(port)
	lines.Scan() // the port may have been opened in the middle of a line
	for lines.Scan() {
		var number, power int64
		if _, err := fmt.Sscanf(lines.Text(), readingFormat+"\n", &number, &power); err != nil {
			return fmt.Errorf("read %s: damaged reading %q", demoMeter, lines.Text())
		}
		r.count(number)
	}
	return fmt.Errorf("read %s: %w", demoMeter, cmp.Or(lines.Err(), io.ErrUnexpectedEOF))
}

func (r *reader) count(number int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if number <= r.highest {
		r.current.duplicated++
		return
	}
	if r.highest > 0 {
		r.current.lost += number - r.highest - 1
		r.current.longestPause = max(r.current.longestPause, time.Since(r.lastArrival))
	}
	r.current.received++
	r.highest = number
	r.lastArrival = time.Now()
}

// endPeriod returns the current tally and starts a new one. If neither the reading with this number nor a later
// one has arrived yet, it changes nothing and returns false.
func (r *reader) endPeriod(number int64) (t tally, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.highest < number {
		return tally{}, false
	}
	t = r.current
	r.current = tally{}
	r.earlier = r.earlier.plus(t)
	return t, true
}

// total returns the tally of all readings so far.
func (r *reader) total() tally {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.earlier.plus(r.current)
}
