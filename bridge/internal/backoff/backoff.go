// Package backoff computes the pauses between failed attempts.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// Backoff implements exponential backoff with jitter. The first pause is First, and each later one
// doubles, up to Max. Each pause is shortened at random by up to half, so that hosts that lost the same
// peer do not all retry at the same moment. It is not safe for concurrent use.
type Backoff struct {
	First, Max time.Duration
	// Min is the initial part of each pause that Wait does not shorten for spent or wake. The default
	// is 0.
	Min   time.Duration
	pause time.Duration
}

// Reset makes the next pause start from First again.
func (b *Backoff) Reset() { b.pause = 0 }

// Next returns the length of the next pause, for callers that wait themselves.
func (b *Backoff) Next() time.Duration {
	b.pause = min(max(2*b.pause, b.First), b.Max)
	return b.pause - rand.N(b.pause/2+1)
}

// Wait sleeps for the next pause, less the time spent that has already passed. It returns early when ctx
// is done or it can receive from wake. wake may be nil.
func (b *Backoff) Wait(ctx context.Context, spent time.Duration, wake <-chan struct{}) {
	pause := b.Next()
	least := min(pause, b.Min)
	wait(ctx, least, nil)
	wait(ctx, pause-least-spent, wake)
}

func wait(ctx context.Context, pause time.Duration, wake <-chan struct{}) {
	select {
	case <-time.After(pause):
	case <-wake:
	case <-ctx.Done():
	}
}
