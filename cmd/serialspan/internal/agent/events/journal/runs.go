package journal

import (
	"math"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// maxAge bounds all stored times, so that sums of a few stay within time.Duration.
	maxAge = 50 * 365 * 24 * time.Hour
	// never is a time of which no lower bound is known.
	never = time.Duration(math.MinInt64)
	// clockSlack is by how much two readings of wall clocks may disagree without a reason.
	clockSlack = 2 * time.Second
	// A wall clock before 2025 or after 2074 has not been set. The unit is ms since 1970.
	firstWall, lastWall = 1_735_689_600_000, 3_313_526_400_000
)

// run is the time from a start of the agent to its end, as it is stored.
type run struct {
	Number uint64          `cbor:"1,keyasint"`
	Node   identity.NodeID `cbor:"2,keyasint"`
	Boot   string          `cbor:"3,keyasint,omitempty"` // as in Host
	Uptime time.Duration   `cbor:"4,keyasint,omitempty"`
	// Wall is the wall time of its start, in ms since 1970, by the last clock that was set; 0: none was.
	Wall int64 `cbor:"5,keyasint,omitempty"`
	// Last is the time of its last record. The agent ran at least so long.
	Last       time.Duration `cbor:"6,keyasint"`
	HasStopped bool          `cbor:"7,keyasint,omitempty"`
}

// runs are ordered by their numbers. After Journal.Start the last one is the present run.
type runs []*run

func (all runs) current() *run { return all[len(all)-1] }

// start is when a run began, relative to the start of the present run.
type start struct {
	earliest, latest time.Duration // equal if it is known
	lastBefore       time.Duration // the earliest time of the last record of the run before
}

// startTimes returns the start of each run, by its number. Runs of one boot are placed by the kernel's
// uptime, and others by their wall times. If a wall time is missing, or contradicts the order of the
// runs, only the neighbours bound the start.
func (all runs) startTimes() map[uint64]start {
	starts := make([]start, len(all))
	dated := -1 // the next run whose start and wall time are known
	for i, r := range slices.Backward(all) {
		s := &starts[i]
		if i < len(all)-1 {
			next := starts[i+1]
			*s = start{earliest: never, latest: max(next.latest-r.Last, -maxAge)}
			if r.Boot != "" && r.Boot == all[i+1].Boot {
				s.latest = max(min(s.latest, next.latest-(all[i+1].Uptime-r.Uptime)), -maxAge)
				if next.earliest != never {
					s.earliest = s.latest
				}
			}
			if s.earliest == never && r.Wall != 0 && dated >= 0 {
				byWall := starts[dated].latest - time.Duration(all[dated].Wall-r.Wall)*time.Millisecond
				if byWall <= s.latest+clockSlack {
					s.latest = max(min(s.latest, byWall), -maxAge)
					s.earliest = s.latest
				}
			}
		}
		if s.earliest != never && r.Wall != 0 {
			dated = i
		}
	}
	byNumber, lastBefore := make(map[uint64]start, len(all)), never
	for i, s := range starts {
		s.lastBefore = min(lastBefore, s.latest)
		if s.earliest == never {
			s.earliest = s.lastBefore
		}
		byNumber[all[i].Number] = s
		if s.earliest != never {
			lastBefore = s.earliest + all[i].Last
		}
	}
	return byNumber
}

// SetClock gives the present run its wall time. wall is this host's clock, in ms since 1970. If that
// has not been set, the clocks of the members count, which are ahead of it by skews. SetClock reports
// whether the run's record has changed.
func (j *Journal) SetClock(wall int64, skews []time.Duration, at time.Time) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	present, elapsed := j.runs.current(), at.Sub(j.began).Milliseconds()
	start := wall - elapsed
	if !isPlausibleWall(start) {
		var others []int64
		for _, skew := range skews {
			if other := start + skew.Milliseconds(); isPlausibleWall(other) {
				others = append(others, other)
			}
		}
		if present.Wall != 0 || len(others) == 0 {
			return false // a skew is out of date after a step of this host's clock, so only the first counts
		}
		slices.Sort(others)
		start = others[len(others)/2]
	}
	if max(start-present.Wall, present.Wall-start) <= clockSlack.Milliseconds() {
		return false
	}
	present.Wall = start
	return true
}

func isPlausibleWall(wall int64) bool { return firstWall <= wall && wall < lastWall }
