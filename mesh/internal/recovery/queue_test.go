package recovery_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/mesh/internal/recovery"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A hub that has just started floods for a second, on a link that it has not measured. It must stay below
// 500 kbit/s, and stop waiting when its context ends.
func TestFloodsWaitForTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		queue, sent := recovery.NewQueue(), 0
		for sent < 1e6 && queue.AwaitFlood(ctx, 1000) {
			sent += 1000
		}
		if sent < 40e3 || sent > 62e3 {
			t.Errorf("%d bytes were flooded, want 40 to 62 kB", sent)
		}
	})
}
