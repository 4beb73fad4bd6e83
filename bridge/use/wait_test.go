package use_test

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// TestWaitsInBusyRegistry checks that a Use waiting for its device rate-limits name lookups when the registry
// changes constantly.
func TestWaitsInBusyRegistry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		changes, asked := make(chan struct{}, 1), 0
		config := use.Config{
			Resolve: func(context.Context, string) (use.Target, error) {
				asked++
				return use.Target{}, errors.New("not there")
			},
			Watch:  func() (<-chan struct{}, func()) { return changes, func() {} },
			Hold:   10 * time.Second,
			Window: session.DefaultWindow,
		}

		u := use.New(&config, slog.New(slog.DiscardHandler), nil, use.NewMemory(session.TakeNormal), use.Options{Device: "lab"})
		var workers sync.WaitGroup
		over := make(chan struct{})
		u.Start(t.Context(), &workers, func(error) { close(over) })

		for waits := true; waits; {
			select {
			case <-time.After(time.Millisecond):
				select {
				case changes <- struct{}{}:
				default:
				}
			case <-over:
				waits = false
			}
		}
		workers.Wait()

		if asked < 50 || asked > 150 {
			t.Errorf("Resolve was called %d times in 10 s, want 50 to 150", asked)
		}
	})
}
