// Package poll lets a command wait until an agent reaches a state, by polling it.
package poll

import (
	"context"
	"fmt"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

// gap is the time between two checks.
const gap = 10 * time.Millisecond

// Until waits until the function holds returns true, or ctx is done. The argument what describes the condition
// in the error.
func Until(ctx context.Context, what string, holds func() bool) error {
	tick := time.Tick(gap)
	for !holds() {
		if !chans.Wait(ctx, tick) {
			return fmt.Errorf("wait until %s: %w", what, context.Cause(ctx))
		}
	}
	return nil
}
