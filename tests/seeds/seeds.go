// Package seeds provides seeds for randomized tests. It is not an internal package only because tests throughout
// the repository import it.
//
//	SERIALSPAN_TEST_ALL=1       the same seeds each time: 1, 2, 3 …
//	without it, or with -short  the first quarter of them
//	SERIALSPAN_SOAK=10          fresh seeds, ten times as many; make soak sets it
//	SERIALSPAN_SEED=4711        this seed alone
//
// A failing test prints its seed. The seed fixes the test's own choices, but not the whole run: goroutine scheduling,
// map order, and the random jitter and choices of the product and of memberlist still vary. So it may take many runs
// to reproduce a failure.
package seeds

import (
	"iter"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/tests/scope"
)

const (
	soakVariable = "SERIALSPAN_SOAK"
	seedVariable = "SERIALSPAN_SEED"
)

// Few returns the seeds for a loop that runs n times in the gate. It stops after the first seed for which the test
// fails.
func Few(tb testing.TB, n int) iter.Seq[uint64] {
	tb.Helper()
	first, count := choose(tb, uint64(n))
	return func(yield func(uint64) bool) {
		seed, running := first, !tb.Failed()
		tb.Cleanup(func() {
			if running && tb.Failed() {
				tb.Logf("repeat with %s=%d", seedVariable, seed)
			}
		})
		for ; seed-first < count; seed++ {
			if !yield(seed) || tb.Failed() {
				return
			}
		}
		running = false
	}
}

// ones caches the result of One for each running test.
var ones sync.Map

// One returns the seed for a test that runs once. Calls with the same tb return the same seed, so that a single
// seed covers all of the test's choices.
func One(tb testing.TB) uint64 {
	tb.Helper()
	if seed, ok := ones.Load(tb); ok {
		return seed.(uint64)
	}
	tb.Cleanup(func() { ones.Delete(tb) })
	for seed := range Few(tb, 1) {
		ones.Store(tb, seed)
		return seed
	}
	panic("seeds: Few has no seed")
}

// IsSoak reports whether this is a long soak run, in which tests can use larger cases.
func IsSoak(tb testing.TB) bool {
	tb.Helper()
	times, _ := number(tb, soakVariable)
	return times > 1
}

// IsFresh reports whether the seeds are random rather than fixed. It is true for every test in make soak, whereas
// IsSoak is true only for the unit tests.
func IsFresh(tb testing.TB) bool {
	tb.Helper()
	times, _ := number(tb, soakVariable)
	return times > 0
}

func choose(tb testing.TB, n uint64) (first, count uint64) {
	tb.Helper()
	if seed, set := number(tb, seedVariable); set {
		return seed, 1
	}
	if times, _ := number(tb, soakVariable); times > 0 {
		return rand.Uint64N(1 << 48), n * times
	}
	if scope.IsShort() {
		return 1, (n + 3) / 4
	}
	return 1, n
}

func number(tb testing.TB, variable string) (n uint64, set bool) {
	tb.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return 0, false
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		tb.Fatalf("%s=%q is not a number", variable, text)
	}
	return n, true
}
