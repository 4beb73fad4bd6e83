package zigbeetest

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
)

// Timeline holds the times of the events on one route, keyed by kind and sequence number.
type Timeline map[zigbeestick.What]map[int][]time.Duration

// NewTimeline indexes a list of events.
func NewTimeline(events []zigbeestick.Event) Timeline {
	s := Timeline{}
	for _, e := range events {
		if s[e.What] == nil {
			s[e.What] = map[int][]time.Duration{}
		}
		s[e.What][e.N] = append(s[e.What][e.N], e.At)
	}
	return s
}

// begun returns the sequence numbers of the events of one kind in the interval [from, until).
func (s Timeline) begun(what zigbeestick.What, from, until time.Duration) (numbers []int) {
	for n, times := range s[what] {
		for _, at := range times {
			if from <= at && at < until {
				numbers = append(numbers, n)
			}
		}
	}
	return numbers
}

// hasSince reports whether a beginning event since the given time has a matching end event.
func (s Timeline) hasSince(beginning, end zigbeestick.What, since time.Duration) bool {
	for _, n := range s.begun(beginning, since, math.MaxInt64) {
		if s[end][n] != nil {
			return true
		}
	}
	return false
}

// HasAnswerSince reports whether a command has succeeded that was issued since the given time.
func (s Timeline) HasAnswerSince(since time.Duration) bool {
	return s.hasSince(HostAsked, hostAnswered, since)
}

// hasOpenCommand reports whether a command issued before the given time is still pending.
func (s Timeline) hasOpenCommand(before time.Duration) bool {
	for _, n := range s.begun(HostAsked, 0, before) {
		if s[hostAnswered][n] == nil && s[HostFailed][n] == nil {
			return true
		}
	}
	return false
}

// Cost measures the impact of faults on one route.
type Cost struct {
	Resets, Restarts int // stick resets and Zigbee2MQTT restarts
	Reports, Lost    int
	Commands, failed int
	Doubled          int             // duplicated reports and commands
	Late             []time.Duration // ages of commands executed after the host had reported them as failed
	Oldest           time.Duration   // highest age of an executed command, measured from the host's write
	oldestWithQueue  time.Duration   // like oldest, but including time in the host's queue
}

// Add counts the events that began in the interval [from, until).
func (c *Cost) Add(s Timeline, from, until time.Duration) {
	c.Resets += len(s.begun(zigbeestick.Reset, from, until))
	c.Restarts += len(s.begun(HostExited, from, until))

	for _, n := range s.begun(zigbeestick.Reported, from, until) {
		c.Reports++
		if times := len(s[HostReport][n]); times == 0 {
			c.Lost++
		} else {
			c.Doubled += times - 1
		}
	}

	for _, n := range s.begun(HostAsked, from, until) {
		c.Commands++
		failed, unlocked := s[HostFailed][n], s[zigbeestick.Unlocked][n]
		c.failed += len(failed)
		c.Doubled += max(len(unlocked)-1, 0)
		for _, at := range unlocked {
			age := at - s[HostWritten][n][0]
			c.Oldest, c.oldestWithQueue = max(c.Oldest, age), max(c.oldestWithQueue, at-s[HostAsked][n][0])
			if failed != nil && failed[0] < at {
				c.Late = append(c.Late, age)
			}
		}
	}
}

// IsSurvived reports whether nothing was reset or restarted, and no report was lost.
func (c Cost) IsSurvived() bool { return c.Resets+c.Restarts+c.Lost == 0 }

// IsHarmless is like IsSurvived, and also requires that each command has succeeded once.
func (c Cost) IsHarmless() bool { return c.IsSurvived() && c.failed+c.Doubled == 0 }

// Columns is the table heading for Cost.String.
const Columns = "resets | host restarts | reports lost | commands failed | commands late | oldest command | with the host's queue |"

// String formats the cost as cells of a Markdown table.
func (c Cost) String() string {
	late := "0"
	if c.Late != nil {
		late = fmt.Sprintf("%d, %.1f to %.1f s old", len(c.Late), slices.Min(c.Late).Seconds(), slices.Max(c.Late).Seconds())
	}
	return fmt.Sprintf("%d | %d | %d of %d | %d of %d | %s | %.1f s | %.1f s |",
		c.Resets, c.Restarts, c.Lost, c.Reports, c.failed, c.Commands, late, c.Oldest.Seconds(), c.oldestWithQueue.Seconds())
}
