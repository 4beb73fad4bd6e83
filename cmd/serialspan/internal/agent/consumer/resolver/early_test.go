package resolver_test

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
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/registry"
)

// A listener disconnects its client if the device does not exist. While the agent is still starting and its device
// list is incomplete, the client waits instead.
func TestClientOfListenerWaitsForTheStart(t *testing.T) {
	for name, row := range map[string]struct {
		isUsed      bool
		least, most time.Duration
	}{
		"the agent starts": {false, 5 * time.Second, 8 * time.Second},
		"a session runs":   {true, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				config := use.Config{
					Resolve: func(_ context.Context, query string) (use.Target, error) {
						if time.Since(began) < 5*time.Second {
							return use.Target{}, &resolver.EarlyError{Query: query, IsUsed: row.isUsed, Err: registry.ErrNotFound}
						}
						return use.Target{}, registry.ErrNotFound
					},
					Watch: func() (<-chan struct{}, func()) { return nil, func() {} },
					Hold:  session.DefaultHold, Window: session.DefaultWindow,
				}

				var workers sync.WaitGroup
				var ended error
				u := use.New(&config, slog.New(slog.DiscardHandler), nil, use.NewMemory(session.TakeNormal), use.Options{Device: "lock", FailFast: true})
				u.Start(t.Context(), &workers, func(err error) { ended = err })
				workers.Wait()
				if took := time.Since(began); took < row.least || took > row.most || !errors.Is(ended, registry.ErrNotFound) {
					t.Errorf("the use has ended after %v with %v; want %v to %v", took, ended, row.least, row.most)
				}
			})
		})
	}
}
