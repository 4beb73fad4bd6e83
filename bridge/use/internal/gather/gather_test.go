package gather_test

import (
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/use/internal/gather"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// narrowSink accepts two bytes of each write.
type narrowSink struct{ link.Sink }

func (narrowSink) TryWrite(p []byte) (int, error) { return min(len(p), 2), nil }

func TestStopCountsWhatDoesNotFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := gather.New(narrowSink{}, time.Millisecond)
		if n, err := g.TryWrite([]byte("hello")); n != 5 || err != nil {
			t.Fatalf("TryWrite returned %d and %v, want 5 and no error", n, err)
		}
		if lost := g.Stop(); lost != 3 {
			t.Errorf("lost %d bytes, want 3", lost)
		}
	})
}
