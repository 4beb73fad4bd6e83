package habit

import (
	"slices"
	"time"
)

// A device is steady if it sends continuously, or in bursts at regular intervals. People at a card reader do neither.
const (
	// Continuous data has lasted for continuousFor, without a pause longer than continuousPause.
	continuousFor   = 10 * time.Second
	continuousPause = 2 * time.Second
	// A pause of burstPause ends a burst. The longest of the latest regularPeriods intervals between bursts may exceed
	// the shortest by a quarter.
	burstPause     = time.Second
	regularPeriods = 4
)

// Rhythm tells from the arrival times of a device's bytes whether it sends steadily. Times are readings of a monotonic
// clock, and greater than 0. The zero value is ready. It is not safe for concurrent use.
type Rhythm struct {
	heardAt      time.Duration
	runBegan     time.Duration // the end of the latest pause longer than continuousPause
	burstBegan   time.Duration
	periods      [regularPeriods]time.Duration // newest first
	longestPause time.Duration
}

// Add records that bytes have arrived.
func (r *Rhythm) Add(now time.Duration) {
	pause := now - r.heardAt
	if r.heardAt == 0 {
		*r = Rhythm{heardAt: now, runBegan: now, burstBegan: now}
		return
	}

	if pause > continuousPause {
		r.runBegan = now
	}
	if pause >= burstPause {
		copy(r.periods[1:], r.periods[:])
		r.periods[0] = now - r.burstBegan
		r.burstBegan = now
	}
	r.heardAt = now
	r.longestPause = max(r.longestPause, pause)
}

// HeardAt returns when bytes last arrived, or 0 if none have.
func (r *Rhythm) HeardAt() time.Duration { return r.heardAt }

// LongestPause returns the longest time between two arrivals.
func (r *Rhythm) LongestPause() time.Duration { return r.longestPause }

// IsSteady reports whether the device was sending steadily at the given time, which is not before the last call of Add.
func (r *Rhythm) IsSteady(at time.Duration) bool {
	silence := at - r.heardAt
	if r.heardAt-r.runBegan >= continuousFor && silence <= continuousPause {
		return true
	}

	shortest, longest := slices.Min(r.periods[:]), slices.Max(r.periods[:])
	limit := shortest + shortest/4
	return shortest > 0 && longest <= limit && silence <= limit
}

// NMEA notices the sentences of a GNSS receiver in a stream. The zero value is ready. It is not safe for concurrent use.
type NMEA struct {
	IsFound bool
	latest  [6]byte // as long as "$GPRMC"
}

// maxNMEAPiece is the most bytes of one piece that Add examines. A sentence has at most 82.
const maxNMEAPiece = 256

// Add examines the next bytes.
func (n *NMEA) Add(p []byte) {
	for i := 0; i < min(len(p), maxNMEAPiece) && !n.IsFound; i++ {
		copy(n.latest[:], n.latest[1:])
		n.latest[len(n.latest)-1] = p[i]
		if n.latest[0] == '$' && n.latest[1] == 'G' {
			n.IsFound = string(n.latest[3:]) == "RMC" || string(n.latest[3:]) == "GGA"
		}
	}
}
