package metered_test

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
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/metered"
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestLongWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		meteredOwner, otherOwner := identity.NodeID{1}, identity.NodeID{2}
		limits := metered.NewLongWaits(func(id identity.NodeID) bool { return id == meteredOwner })
		var mu sync.Mutex
		var pings, dials, otherDials int
		config := use.Config{
			Resolve: func(ctx context.Context, _ string) (use.Target, error) {
				mu.Lock()
				defer mu.Unlock()
				if limits.MayPing(ctx, meteredOwner) {
					pings++
				}
				if limits.MayDial(ctx, meteredOwner) {
					dials++
				}
				if limits.MayDial(ctx, otherOwner) {
					otherDials++
				}
				return use.Target{}, errors.New("offline")
			},
			Watch: func() (<-chan struct{}, func()) { return nil, func() {} },
			Hold:  session.DefaultHold,
		}

		var workers sync.WaitGroup
		defer workers.Wait()
		u := use.New(&config, slog.New(slog.DiscardHandler), nil, use.NewMemory(session.TakeNormal), use.Options{Hangup: use.HangupNever})
		u.Start(t.Context(), &workers, func(error) {})
		defer u.Cancel(use.ErrLocalClosed)

		count := func(during time.Duration) (int, int, int) {
			time.Sleep(during)
			mu.Lock()
			defer mu.Unlock()
			defer func() { pings, dials, otherDials = 0, 0, 0 }()
			return pings, dials, otherDials
		}

		count(5 * time.Minute)
		if pings, dials, others := count(time.Hour); pings != 1 || dials != 6 || others < 1000 {
			t.Errorf("an hour had %d pings, %d dials, and %d dials without a metered link; want 1, 6 and over 1000", pings, dials, others)
		}
		if !limits.MayPing(t.Context(), meteredOwner) || !limits.MayDial(t.Context(), meteredOwner) {
			t.Error("the long wait has used up the attempts of other programs")
		}

		limits.Reached(meteredOwner)
		if _, dials, _ := count(3 * time.Second); dials == 0 {
			t.Error("no dial followed after the owner was reached")
		}
	})
}
