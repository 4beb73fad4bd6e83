package link_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// Only an owner that checks dates grants an allowance. An older owner, or one with an assist, does not.
func TestNextAllowance(t *testing.T) {
	clock := age.NewClock(nil)
	if got := link.NextAllowance(clock); got != 0 {
		t.Errorf("before the first session the allowance is %v, want 0", got)
	}

	for _, c := range []struct {
		owner     *session.OwnerClock
		roundTrip time.Duration
		want      time.Duration
	}{
		{&session.OwnerClock{}, 4 * time.Second, session.MaxAllowance},
		{&session.OwnerClock{}, 660 * time.Millisecond, 2320 * time.Millisecond},
		{nil, 660 * time.Millisecond, 0},
	} {
		l := link.NewConsumer(session.ID{}, 1000, nil, slog.New(slog.DiscardHandler))
		l.StartDating(link.Dating{Accept: session.Accept{Clock: c.owner}, Handshake: c.roundTrip, RoundTrip: c.roundTrip, Clock: clock})
		if got := link.NextAllowance(clock); got != c.want {
			t.Errorf("with the owner's clock %v and a round trip of %v, the allowance is %v, want %v", c.owner, c.roundTrip, got, c.want)
		}
	}
}
