package tests

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
)

// zigbeeTimeline holds the times of the events on one route, keyed by kind and sequence number.
type zigbeeTimeline map[zigbeestick.What]map[int][]time.Duration

func newZigbeeTimeline(events []zigbeestick.Event) zigbeeTimeline {
	s := zigbeeTimeline{}
	for _, e := range events {
		if s[e.What] == nil {
			s[e.What] = map[int][]time.Duration{}
		}
		s[e.What][e.N] = append(s[e.What][e.N], e.At)
	}
	return s
}

// begun returns the sequence numbers of the events of one kind in the interval [from, until).
func (s zigbeeTimeline) begun(what zigbeestick.What, from, until time.Duration) (numbers []int) {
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
func (s zigbeeTimeline) hasSince(beginning, end zigbeestick.What, since time.Duration) bool {
	for _, n := range s.begun(beginning, since, math.MaxInt64) {
		if s[end][n] != nil {
			return true
		}
	}
	return false
}

// hasOpenCommand reports whether a command issued before the given time is still pending.
func (s zigbeeTimeline) hasOpenCommand(before time.Duration) bool {
	for _, n := range s.begun(hostAsked, 0, before) {
		if s[hostAnswered][n] == nil && s[hostFailed][n] == nil {
			return true
		}
	}
	return false
}

// zigbeeCost measures the impact of faults on one route.
type zigbeeCost struct {
	resets, restarts int // stick resets and Zigbee2MQTT restarts
	reports, lost    int
	commands, failed int
	doubled          int             // duplicated reports and commands
	late             []time.Duration // ages of commands executed after the host had reported them as failed
	oldest           time.Duration   // highest age of an executed command, measured from the host's write
	oldestWithQueue  time.Duration   // like oldest, but including time in the host's queue
}

// add counts the events that began in the interval [from, until).
func (c *zigbeeCost) add(s zigbeeTimeline, from, until time.Duration) {
	c.resets += len(s.begun(zigbeestick.Reset, from, until))
	c.restarts += len(s.begun(hostExited, from, until))

	for _, n := range s.begun(zigbeestick.Reported, from, until) {
		c.reports++
		if times := len(s[hostReport][n]); times == 0 {
			c.lost++
		} else {
			c.doubled += times - 1
		}
	}

	for _, n := range s.begun(hostAsked, from, until) {
		c.commands++
		failed, unlocked := s[hostFailed][n], s[zigbeestick.Unlocked][n]
		c.failed += len(failed)
		c.doubled += max(len(unlocked)-1, 0)
		for _, at := range unlocked {
			age := at - s[hostWritten][n][0]
			c.oldest, c.oldestWithQueue = max(c.oldest, age), max(c.oldestWithQueue, at-s[hostAsked][n][0])
			if failed != nil && failed[0] < at {
				c.late = append(c.late, age)
			}
		}
	}
}

// isSurvived reports whether nothing was reset or restarted, and no report was lost.
func (c zigbeeCost) isSurvived() bool { return c.resets+c.restarts+c.lost == 0 }

const zigbeeColumns = "resets | host restarts | reports lost | commands failed | commands late | oldest command | with the host's queue |"

func (c zigbeeCost) String() string {
	late := "0"
	if c.late != nil {
		late = fmt.Sprintf("%d, %.1f to %.1f s old", len(c.late), slices.Min(c.late).Seconds(), slices.Max(c.late).Seconds())
	}
	return fmt.Sprintf("%d | %d | %d of %d | %d of %d | %s | %.1f s | %.1f s |",
		c.resets, c.restarts, c.lost, c.reports, c.failed, c.commands, late, c.oldest.Seconds(), c.oldestWithQueue.Seconds())
}

// TestZigbeeCost checks that zigbeeCost.add detects each kind of failure.
func TestZigbeeCost(t *testing.T) {
	t.Parallel()
	var events []zigbeestick.Event
	note := func(second time.Duration, n int, all ...zigbeestick.What) {
		for _, what := range all {
			events = append(events, zigbeestick.Event{What: what, N: n, At: second * time.Second})
		}
	}

	note(0, 0, zigbeestick.Reset) // before the measured interval
	note(1, 1, zigbeestick.Reported, hostAsked, hostWritten, zigbeestick.Unlocked)
	note(2, 2, zigbeestick.Reported, hostReport, hostReport, hostAsked)
	note(3, 1, hostFailed) // not late, because it was executed before the failure
	note(3, 2, hostWritten)
	note(4, 2, hostFailed)
	note(5, 0, hostExited, zigbeestick.Reset)
	note(12, 2, zigbeestick.Unlocked)

	var c zigbeeCost
	c.add(newZigbeeTimeline(events), time.Second, 10*time.Second)
	if want := "1 | 1 | 1 of 2 | 2 of 2 | 1, 9.0 to 9.0 s old | 9.0 s | 10.0 s |"; c.String() != want || c.doubled != 1 {
		t.Errorf("cost = %v with %d duplicates, want %s with 1", c, c.doubled, want)
	}
}
