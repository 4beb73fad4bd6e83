// Package backoff computes the pauses between failed attempts.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// Backoff gives growing pauses between attempts. The first lasts First, each next
// one twice as long, up to Most. Each is shortened at random by up to a half:
// nodes that lost the same member shall not all return at the same moment.
// Only one goroutine may use a Backoff.
type Backoff struct {
	First, Most time.Duration
	// Least is the part of each pause that Wait never cuts short. Default: none.
	Least time.Duration
	pause time.Duration
}

// Reset makes the next pause as short as the first.
func (b *Backoff) Reset() { b.pause = 0 }

// Next returns the length of the next pause, for callers that wait themselves.
func (b *Backoff) Next() time.Duration {
	b.pause = min(max(2*b.pause, b.First), b.Most)
	return b.pause - rand.N(b.pause/2+1)
}

// Wait waits for the next pause, of which spent has passed already. It returns
// early when ctx is done or wake is ready; wake may be nil.
func (b *Backoff) Wait(ctx context.Context, spent time.Duration, wake <-chan struct{}) {
	pause := b.Next()
	least := min(pause, b.Least)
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
