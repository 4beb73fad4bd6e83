package backoff_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/backoff"
)

func TestNext(t *testing.T) {
	b := backoff.Backoff{First: 100 * time.Millisecond, Max: time.Second}
	for range 2 {
		for i, most := range []time.Duration{100, 200, 400, 800, 1000, 1000} {
			most *= time.Millisecond
			if have := b.Next(); have < most/2 || have > most {
				t.Errorf("pause %d is %v, want %v to %v", i, have, most/2, most)
			}
		}
		b.Reset()
	}
}

// TestMinimumPause checks that Wait still pauses for Min when the wake-up channel is always ready.
func TestMinimumPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ready := make(chan struct{})
		close(ready)
		began := time.Now()
		b := backoff.Backoff{First: 20 * time.Millisecond, Max: time.Minute, Min: time.Second}
		for range 100 {
			b.Wait(t.Context(), 0, ready)
		}
		if took := time.Since(began); took < 90*time.Second || took > 100*time.Second {
			t.Errorf("100 pauses took %v, want 90s to 100s", took)
		}
	})
}

func TestWait(t *testing.T) {
	for _, test := range []struct {
		name         string
		sooner, done bool
		spent        time.Duration
	}{
		{name: "nothing comes"},
		{name: "the channel", sooner: true},
		{name: "it is over already", spent: time.Minute},
		{name: "ctx is done", done: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ready := map[bool]chan struct{}{true: make(chan struct{})}
				close(ready[true])
				ctx, cancel := context.WithCancel(context.Background())
				defer cancel()
				if test.done {
					cancel()
				}

				began := time.Now()
				b := backoff.Backoff{First: time.Minute, Max: time.Hour}
				b.Wait(ctx, test.spent, ready[test.sooner])

				waits := !test.sooner && !test.done && test.spent == 0
				if took := time.Since(began); (took >= 30*time.Second) != waits {
					t.Errorf("Wait took %v; want a full pause: %v", took, waits)
				}
			})
		})
	}
}
