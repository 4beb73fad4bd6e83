package poll

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestUntil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		if err := Until(t.Context(), "it holds", func() bool { asked++; return asked == 3 }); err != nil || asked != 3 {
			t.Errorf("Until polled %d times and returned %v, want 3 and nil", asked, err)
		}
		late := errors.New("too late")
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, late)
		defer cancel()
		if err := Until(ctx, "it holds", func() bool { return false }); !errors.Is(err, late) {
			t.Errorf("Until returned %v after the timeout, want %v", err, late)
		}
	})
}
