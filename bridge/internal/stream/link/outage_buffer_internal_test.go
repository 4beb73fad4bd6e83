package link

import (
	"log/slog"
	"testing"

	"github.com/serialspan/serialspan/bridge/session"
)

// fillInOutage returns a link that has never had a stream, and how many bytes it has accepted.
func fillInOutage(t *testing.T, budget *Budget, limit int) (l *Owner, accepted int) {
	l = NewOwner(session.ID{1}, 0, nil, slog.New(slog.DiscardHandler))
	l.SetOutageBuffer(OutageBuffer{Budget: budget, Limit: func() int { return limit }})
	t.Cleanup(func() {
		l.Close(session.CloseError{})
		l.Wait()
	})

	chunk := make([]byte, session.MaxData)
	for {
		l.GrowBuffer()
		n := l.Offer(chunk)
		if n == 0 {
			return l, accepted + controlRoom
		}
		accepted += n
	}
}

func TestBufferGrowsToItsLimit(t *testing.T) {
	for limit, want := range map[int]int{
		0:                     session.DefaultWindow,
		1000:                  session.DefaultWindow,
		700_000:               700_000,
		2 * session.MaxBuffer: session.MaxBuffer,
	} {
		if _, got := fillInOutage(t, new(Budget), limit); got != want {
			t.Errorf("with a limit of %d, the buffer holds %d bytes, want %d", limit, got, want)
		}
	}
}

func TestBuffersShareOneBudget(t *testing.T) {
	budget := new(Budget)
	var last *Owner
	for i := range maxBudget / session.MaxBuffer {
		var got int
		if last, got = fillInOutage(t, budget, session.MaxBuffer); got != session.MaxBuffer {
			t.Fatalf("buffer %d holds %d bytes, want %d", i, got, session.MaxBuffer)
		}
	}

	if _, got := fillInOutage(t, budget, session.MaxBuffer); got != session.DefaultWindow {
		t.Errorf("a buffer beyond the budget holds %d bytes, want one window", got)
	}

	last.Close(session.CloseError{})
	if _, got := fillInOutage(t, budget, session.MaxBuffer); got != session.MaxBuffer {
		t.Errorf("after a session has ended, the next buffer holds %d bytes, want %d", got, session.MaxBuffer)
	}
}
