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

// seededTests holds the tests that have already seeded crypto/rand. Seeding twice would give a test's second
// network the same keys as its first.
var seededTests sync.Map

// newNetwork creates a network whose keys and NodeIDs are derived from the seed and the test's name. Including the
// name varies the order of NodeIDs between tests.
func newNetwork(t *testing.T, link meshtest.Link) *meshtest.Network {
	t.Helper()
	if _, isSeeded := seededTests.LoadOrStore(t, true); !isSeeded {
		t.Cleanup(func() { seededTests.Delete(t) })
		cryptotest.SetGlobalRandom(t, seeds.One(t)^uint64(crc32.ChecksumIEEE([]byte(scope.BaseName(t))))<<32)
	}
	return meshtest.New(t, link)
}

// overSeeds runs f in virtual time for several seeds, and logs the median and the maximum of its results. The seed
// determines keys, NodeIDs and packet loss. It does not control the scheduler or the runtime's randomness, so a
// failure may take a few runs to reproduce.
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

// sizes returns the cluster sizes to test. The large ones are included only in a soak test.
func sizes(t *testing.T, daily []int, large ...int) []int {
	t.Helper()
	if seeds.IsSoak(t) {
		return append(daily, large...)
	}
	return daily
}

// until waits for problem to return "", and returns how long that took. After limit, it fails the test with the
// last problem. It polls every 50 ms of virtual time, because polling many nodes every millisecond is too slow.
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

// disagreement returns "" if every node lists all nodes as alive and has their newest records. Otherwise it
// describes the first difference.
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
