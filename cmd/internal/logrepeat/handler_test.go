package logrepeat_test

import (
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/cmd/internal/logrepeat"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// output collects the lines of a log, without their time and level.
type output struct {
	level slog.LevelVar

	mu    sync.Mutex
	lines []string
}

func (o *output) Write(line []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, text, _ := strings.Cut(string(line), "msg=")
	o.lines = append(o.lines, strings.TrimSpace(text))
	return len(line), nil
}

// newLines returns the lines since its last call.
func (o *output) newLines() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	lines := o.lines
	o.lines = nil
	return lines
}

func (o *output) want(t *testing.T, when string, want ...string) {
	t.Helper()
	if got := o.newLines(); !slices.Equal(got, want) {
		t.Errorf("lines %s: got %q, want %q", when, got, want)
	}
}

// withLog runs a test in virtual time.
func withLog(t *testing.T, test func(*testing.T, *slog.Logger, *output)) {
	synctest.Test(t, func(t *testing.T) {
		out := new(output)
		test(t, slog.New(logrepeat.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: &out.level}))), out)
	})
}

// TestIntervalsGrow repeats a fault once a minute. The intervals must double up to an hour, the last repeats must
// be reported after the fault has stopped, and a later occurrence must count as a new fault.
func TestIntervalsGrow(t *testing.T) {
	withLog(t, func(t *testing.T, log *slog.Logger, out *output) {
		log.Warn("failed")
		out.want(t, "at first", "failed")

		time.Sleep(time.Second)
		for _, minutes := range []int{5, 10, 20, 40, 60, 60} {
			for range minutes {
				out.want(t, "within an interval")
				log.Warn("failed")
				time.Sleep(time.Minute)
			}
			out.want(t, "after an interval", fmt.Sprint("failed repeated=", minutes))
		}

		log.Warn("failed")
		time.Sleep(2 * time.Hour)
		log.Warn("failed")
		out.want(t, "after a long pause", "failed repeated=1", "failed")
	})
}

// TestWhatIsARepeat logs two warnings that differ in one attribute. The second must be held back only if that
// attribute varies from attempt to attempt.
func TestWhatIsARepeat(t *testing.T) {
	for _, test := range []struct {
		key, first, second string
		lines              int
	}{
		{"session", "a", "b", 1},
		{"lost", "10", "20", 1},
		{"address", "[::1]:40001", "[::1]:40002", 1},
		{"err", "read udp 192.0.2.1:40001->192.0.2.2:53", "read udp 192.0.2.1:40002->192.0.2.2:53", 1},
		{"err", "dial tcp 192.0.2.1:80", "dial tcp 192.0.2.1:81", 2},
		{"address", "192.0.2.1:40001", "192.0.2.2:40001", 2},
		{"device", "lock@shed", "lock@barn", 2},
		{"node", "shed", "barn", 2},
		{"attachment", "a", "b", 2},
	} {
		withLog(t, func(t *testing.T, log *slog.Logger, out *output) {
			for _, value := range []string{test.first, test.second} {
				log.Warn("in the line", test.key, value)
				log.With(test.key, value).Warn("in the logger")
			}
			if got := out.newLines(); len(got) != 2*test.lines {
				t.Errorf("lines that differ in %s: got %q, want %d of each message", test.key, got, test.lines)
			}
		})
	}
}

// TestChangeAndRecovery changes the cause of a fault back and forth, and ends the fault, twice. Each step must
// appear immediately, after the pending count.
func TestChangeAndRecovery(t *testing.T) {
	withLog(t, func(t *testing.T, log *slog.Logger, out *output) {
		for range 2 {
			for _, cause := range []string{"away", "away", "away", "refused", "away", "away"} {
				log.Info("failed", "err", cause)
			}
			out.want(t, "after two changes", "failed err=away", "failed err=away repeated=2", "failed err=refused", "failed err=away")

			log.Info("started")
			log.Info("started")
			out.want(t, "after the recovery", "failed err=away repeated=1", "started", "started")
		}
	})
}

// TestOnlyItsSubjectEndsAFault logs other lines between the repeats of a fault. Only a possible recovery of the
// same device, attachment and host may end the counting.
func TestOnlyItsSubjectEndsAFault(t *testing.T) {
	withLog(t, func(t *testing.T, log *slog.Logger, out *output) {
		failing := log.With("device", "lock@shed", "attachment", "a", "node", "shed")
		failing.Warn("failed")
		log.Info("started")
		log.Info("started", "device", "meter")
		log.Info("started", "device", "lock", "attachment", "b")
		log.Info("started", "device", "lock", "node", "barn")
		log.InfoContext(logrepeat.WithUnique(t.Context()), "problem", "device", "lock")
		out.newLines()

		failing.Warn("failed")
		out.want(t, "after unrelated lines")
		log.Info("back", "device", "lock")
		out.want(t, "after the recovery", "failed device=lock@shed attachment=a node=shed repeated=1", "back device=lock")
	})
}

// TestFaultByID logs lines whose texts all differ. Those with the same ID must be merged, and Flush must write the
// latest text.
func TestFaultByID(t *testing.T) {
	withLog(t, func(t *testing.T, log *slog.Logger, out *output) {
		for i, id := range []string{"gap", "hangup", "gap", "gap"} {
			log.InfoContext(logrepeat.WithFault(t.Context(), id, ""), "event", "detail", i)
		}
		logrepeat.Flush(log)
		out.want(t, "after Flush", "event detail=0", "event detail=1", "event detail=3 repeated=2")
	})
}

// TestDebugLevel switches to debug level during a fault. The next repeat must be written.
func TestDebugLevel(t *testing.T) {
	withLog(t, func(t *testing.T, log *slog.Logger, out *output) {
		log.Warn("failed")
		out.level.Set(slog.LevelDebug)
		log.Warn("failed")
		out.want(t, "at debug level", "failed", "failed")
	})
}

// TestMemoryIsBounded logs a very long fault, and more faults than the handler remembers, each twice. The excess
// must be written both times, and faults that have stopped must make room for new ones.
func TestMemoryIsBounded(t *testing.T) {
	withLog(t, func(t *testing.T, log *slog.Logger, out *output) {
		const remembered, excess = 1024, 10
		var loggers sync.WaitGroup
		for range 2 {
			log.Warn("failed", "err", strings.Repeat("x", 3000))
		}
		if got := len(out.newLines()); got != 2 {
			t.Errorf("lines of a long fault: got %d, want 2", got)
		}

		for range 2 {
			loggers.Go(func() {
				for i := range remembered + excess {
					log.Warn("failed", "device", i)
				}
			})
		}
		loggers.Wait()
		if got, want := len(out.newLines()), remembered+2*excess; got != want {
			t.Errorf("lines of too many faults: got %d, want %d", got, want)
		}

		time.Sleep(time.Hour)
		out.newLines()
		log.Warn("new")
		log.Warn("new")
		out.want(t, "an hour later", "new")
	})
}

// TestLostBytesAddUp repeats a loss with different sizes. Each count must have the total of its own repeats, and
// must not overflow.
func TestLostBytesAddUp(t *testing.T) {
	withLog(t, func(t *testing.T, log *slog.Logger, out *output) {
		lose := func(sizes ...any) {
			for _, size := range sizes {
				log.Warn("gap", "lost", size)
			}
			// The handler logs its repeat counts at 5, 15 and 35 minutes, so each of the three sleeps covers one count.
			time.Sleep(12 * time.Minute)
		}

		lose(1, 20, uint64(300), 4)
		out.want(t, "after the first interval", "gap lost=1", "gap lost=324 repeated=3")
		lose(5, 6)
		out.want(t, "after the second interval", "gap lost=11 repeated=2")
		lose(uint64(math.MaxUint64), 2)
		out.want(t, "after a huge loss", "gap lost=18446744073709551615 repeated=2")
	})
}
