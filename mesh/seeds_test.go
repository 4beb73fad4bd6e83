package mesh_test

import (
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/seeds"
)

// seededTests has each *testing.T that has seeded crypto/rand. To seed it again would give a second
// world the keys of the first.
var seededTests sync.Map

// newNetwork makes a network whose keys and NodeIDs follow from the seed and the test's name. The name
// gives different tests different orders of NodeIDs.
func newNetwork(t *testing.T, link meshtest.Link) *meshtest.Network {
	t.Helper()
	if _, isSeeded := seededTests.LoadOrStore(t, true); !isSeeded {
		t.Cleanup(func() { seededTests.Delete(t) })
		cryptotest.SetGlobalRandom(t, seeds.One(t)^uint64(crc32.ChecksumIEEE([]byte(scope.BaseName(t))))<<32)
	}
	return meshtest.New(t, link)
}

// overSeeds runs f in a bubble for each of a number of seeds, and logs the
// median and the worst of what f measures. The seed draws keys, NodeIDs and the
// network's losses; the scheduler and Go's own random numbers are not in its
// hand, so a failing seed may need a few runs to fail again.
func overSeeds(t *testing.T, few int, what string, f func(t *testing.T, seed uint64) time.Duration) {
	t.Helper()
	var took []time.Duration
	start := time.Now()
	for seed := range seeds.Few(t, few) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, seed)
			synctest.Test(t, func(t *testing.T) {
				one := f(t, seed)
				t.Logf("%s: %v", what, one.Round(time.Millisecond))
				took = append(took, one)
			})
		})
	}
	if len(took) > 0 {
		slices.Sort(took)
		t.Logf("%s: median %v, worst %v over %d seeds (in %v)", what, took[len(took)/2].Round(time.Millisecond),
			took[len(took)-1].Round(time.Millisecond), len(took), time.Since(start).Round(100*time.Millisecond))
	}
}

// sizes adds the large ones in a soak.
func sizes(t *testing.T, daily []int, large ...int) []int {
	t.Helper()
	if seeds.IsSoak(t) {
		return append(daily, large...)
	}
	return daily
}

// until waits for problem to return "", looking every 50 ms of virtual time:
// many nodes cost too much to be looked at each millisecond. It fails the test
// after limit, with the problem, and returns how long it took.
func until(t *testing.T, limit time.Duration, what string, problem func() string) time.Duration {
	t.Helper()
	start := time.Now()
	for {
		p := problem()
		took := time.Since(start)
		if p == "" {
			return took
		}
		if took >= limit {
			t.Fatalf("waited %v for %s: %s", limit, what, p)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// disagreement returns in what a node's view differs from all nodes being alive
// with their newest records, "" for nothing.
func disagreement(nodes []*meshtest.Node) string {
	for _, viewer := range nodes {
		states := make(map[string]mesh.State)
		for _, m := range viewer.Members() {
			states[m.ID.String()] = m.State
		}
		for _, n := range nodes {
			if s := states[n.Self().String()]; s != mesh.Alive {
				return fmt.Sprintf("%s is %v at %s", n.Name, s, viewer.Name)
			}
			if known, own := viewer.RecordOf(n.Self()), n.RecordOf(n.Self()); !slices.Equal(known.Wire(), own.Wire()) {
				return fmt.Sprintf("%s has an old record of %s", viewer.Name, n.Name)
			}
		}
	}
	return ""
}
