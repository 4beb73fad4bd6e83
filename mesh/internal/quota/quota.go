// Package quota implements a token bucket rate limiter.
package quota

import "time"

// Quota tracks how much of a token bucket has been used. The zero value is a full bucket. It is not
// safe for concurrent use.
type Quota struct {
	used float64 // tokens that were missing from the bucket at the time in last
	last time.Duration
}

// Take removes n tokens from the bucket if that many are left, and reports whether it did. The bucket
// holds burst tokens, and refills at rate tokens per second. now can come from any monotonic clock.
func (q *Quota) Take(now time.Duration, n, rate, burst float64) bool {
	if now > q.last {
		q.used = max(0, q.used-(now-q.last).Seconds()*rate)
		q.last = now
	}
	if q.used+n > burst {
		return false
	}
	q.used += n
	return true
}
