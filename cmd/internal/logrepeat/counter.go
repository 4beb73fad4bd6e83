package logrepeat

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"
)

const (
	// The interval between two counts of a fault doubles from firstInterval up to maxInterval.
	firstInterval = 5 * time.Minute
	maxInterval   = time.Hour

	// These two limit the memory. A fault that exceeds either is written each time.
	maxSeries    = 1024    // a program that keeps reopening its port needs 4
	maxFaultSize = 2 << 10 // bytes
)

// occurrence is one line about a fault.
type occurrence struct {
	fault
	subject Subject
	record  slog.Record
	handler slog.Handler // writes the record with the attributes of its logger
}

// series is a fault whose repeats are being counted.
type series struct {
	latest   occurrence
	latestAt time.Time // when the latest repeat occurred
	repeats  int       // occurrences since the last line that was written
	lost     lostBytes // the total of those occurrences
	interval time.Duration
	timer    *time.Timer // fires at the end of the interval
}

// writeCount writes the latest repeat with the number of repeats, if there are any.
func (s *series) writeCount() {
	if s.repeats == 0 {
		return
	}

	r := s.lost.replaceIn(s.latest.record)
	r.AddAttrs(slog.Int("repeated", s.repeats))
	_ = s.latest.handler.Handle(context.Background(), r) // slog.Logger ignores this error too
	s.repeats = 0
	s.lost = 0
}

// counter counts the repeats of all current faults.
type counter struct {
	mu     sync.Mutex
	series map[string]*series // by fault.id
}

// add records an occurrence. Unless it is a repeat, the caller must write it.
func (c *counter) add(o occurrence) (isRepeat bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if s := c.series[o.id]; s != nil {
		if s.latest.cause == o.cause {
			s.latest = o
			s.latestAt = time.Now()
			s.repeats++
			s.lost = s.lost.plus(o.record)
			return true
		}
		c.endLocked(s)
	}

	if len(c.series) < maxSeries && len(o.id)+len(o.cause) <= maxFaultSize {
		s := &series{latest: o, interval: firstInterval}
		s.timer = time.AfterFunc(s.interval, func() { c.finishInterval(s) })
		c.series[o.id] = s
	}
	return false
}

// finishInterval writes the count of a series, and starts a longer interval. It forgets a fault that has not
// recurred.
func (c *counter) finishInterval(s *series) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.series[s.latest.id] != s {
		return // the series ended while its timer fired
	}
	if s.repeats == 0 {
		c.endLocked(s)
		return
	}

	s.writeCount()
	s.interval = min(2*s.interval, maxInterval)
	s.timer.Reset(s.interval)
}

// end ends the series of the selected subjects, and writes their counts, oldest first.
func (c *counter) end(isSelected func(Subject) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	var selected []*series
	for _, s := range c.series {
		if isSelected(s.latest.subject) {
			selected = append(selected, s)
		}
	}

	slices.SortFunc(selected, func(a, b *series) int { return a.latestAt.Compare(b.latestAt) })
	for _, s := range selected {
		c.endLocked(s)
	}
}

func (c *counter) endLocked(s *series) {
	s.timer.Stop()
	s.writeCount()
	delete(c.series, s.latest.id)
}
