package lab

import (
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/tests/seeds"
)

// sources maps each running testing.TB that has called Random to its *rand.Rand.
var sources sync.Map

// Random returns the test's source of random numbers, seeded by package seeds. Each call of a test returns
// the same source, so two exchanges in one test send different bytes. It is not safe for concurrent use.
func Random(tb testing.TB) *rand.Rand {
	tb.Helper()
	if source, ok := sources.Load(tb); ok {
		return source.(*rand.Rand)
	}
	source := rand.New(rand.NewPCG(seeds.One(tb), 0))
	sources.Store(tb, source)
	tb.Cleanup(func() { sources.Delete(tb) })
	return source
}
