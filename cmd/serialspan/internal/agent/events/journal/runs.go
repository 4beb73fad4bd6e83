package journal

import (
	"math"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// maxAge limits all stored times, so that the sum of a few of them fits into a time.Duration.
	maxAge = 50 * 365 * 24 * time.Hour
	// never stands for an unknown lower bound of a time.
	never = time.Duration(math.MinInt64)
	// clockSlack is the difference between two wall clock readings that is tolerated as noise.
	clockSlack = 2 * time.Second
	// A wall clock that shows a time before 2025 or after 2074 counts as not set. The unit is ms since
	// 1970.
	firstWall, lastWall = 1_735_689_600_000, 3_313_526_400_000
)

// run is the stored record of one run of the agent, from its start to its end.
type run struct {
	Number uint64          `cbor:"1,keyasint"`
	Node   identity.NodeID `cbor:"2,keyasint"`
	Boot   string          `cbor:"3,keyasint,omitempty"` // as in Host
	Uptime time.Duration   `cbor:"4,keyasint,omitempty"`
	// Wall is the wall time at which the run started, in ms since 1970. It comes from the latest
	// reading of a clock that was set, and is 0 if there was no such clock.
	Wall int64 `cbor:"5,keyasint,omitempty"`
	// Last is the time of the run's last record, since its start. The agent ran at least this long.
	Last       time.Duration `cbor:"6,keyasint"`
	HasStopped bool          `cbor:"7,keyasint,omitempty"`
}

// runs is a list of runs, ordered by number. After Journal.Start, the last one is the current run.
type runs []*run

func (all runs) current() *run { return all[len(all)-1] }

// start is the time at which a run began, relative to the start of the current run.
type start struct {
	earliest, latest time.Duration // the bounds of the time; equal if it is known exactly
	lastBefore       time.Duration // the earliest possible time of the previous run's last record
}

// startTimes returns the start of each run, by run number. Runs within the same boot are dated by the
// kernel's uptime, and other runs by their wall times. If a wall time is missing, or contradicts the
// order of the runs, the start is only bounded by the neighbouring runs.
func (all runs) startTimes() map[uint64]start {
	starts := make([]start, len(all))
	dated := -1 // index of the nearest later run whose start and wall time are known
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

// SetClock sets the wall time of the current run. wall is this host's clock, in ms since 1970. If that
// clock is not set, SetClock uses the median of the members' clocks, which are ahead of it by skews. It
// reports whether the run's record has changed.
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
			return false // use skews only once, because they are stale after a step of this host's clock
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
