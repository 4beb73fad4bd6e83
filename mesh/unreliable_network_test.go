package mesh_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
)

// TestTimeToMember measures the time from a node's start until it and all other members see each other as alive.
// It covers a first start, and a restart after a power cut with an old epoch and a clock that is ten years behind.
func TestTimeToMember(t *testing.T) {
	for _, c := range []struct {
		loss  float64
		bound time.Duration
	}{
		{0, 2 * time.Second},
		{0.05, 10 * time.Second},
		// Half of the join attempts fail, and the backoff grows to 5 s, so this allows twelve attempts.
		{0.30, time.Minute},
	} {
		link := lan
		link.Loss = c.loss
		for _, again := range []bool{false, true} {
			name := map[bool]string{false: "first start", true: "restart with old epoch and clock"}[again]
			if !scope.HasCase(t, c.loss == 0.05) {
				continue
			}

			t.Run(fmt.Sprintf("loss %.0f %%, %s", 100*c.loss, name), func(t *testing.T) {
				overSeeds(t, 5, "member", func(t *testing.T, seed uint64) time.Duration {
					net := meshtest.NewSeeded(t, link, seed)
					nodes := startCluster(t, net, 3, meshtest.Options{})
					var years atomic.Int32
					start := time.Now()
					edge := net.Start("edge", meshtest.Options{
						Join: nodes[:1], Wall: func() time.Time { return time.Now().AddDate(-int(years.Load()), 0, 0) },
					})

					if again {
						for range 3 { // raise the epoch, so that the restored one is outdated
							until(t, 3*time.Minute, "the edge to be in", func() string { return disagreement(append(nodes, edge)) })
							edge.Crash()
							edge = edge.Restart()
						}
						until(t, 3*time.Minute, "the edge to be in", func() string { return disagreement(append(nodes, edge)) })
						edge.Crash()
						if err := os.WriteFile(filepath.Join(edge.Dir, "epoch"), []byte("1\n"), 0o600); err != nil {
							t.Fatal(err)
						}
						years.Store(10)
						time.Sleep(5 * time.Second)
						start = time.Now()
						edge = edge.Restart()
					}

					until(t, c.bound, "the edge to be a member", func() string { return disagreement(append(nodes, edge)) })
					return time.Since(start)
				})
			})
		}
	}
}

func TestTimeToMemberAtFullSize(t *testing.T) { TestTimeToMember(t) }

// The network drops, duplicates and reorders datagrams, while clocks jump and members restart. All members must
// converge on the newest records, and a member that is wrongly marked as dead must recover within 30 s.
func TestUnreliableNetwork(t *testing.T) {
	for _, c := range []struct {
		loss   float64
		settle time.Duration // time allowed for the membership to converge
		daily  []int         // cluster sizes to test outside a soak test
	}{{0.01, 30 * time.Second, []int{10}}, {0.05, time.Minute, nil}, {0.10, time.Minute, []int{10}}, {0.30, 3 * time.Minute, []int{10}}} {
		for _, members := range sizes(t, c.daily, 50) {
			if !scope.HasCase(t, c.loss == 0.10) {
				continue
			}
			t.Run(fmt.Sprintf("%d members, loss %.0f %%", members, 100*c.loss), func(t *testing.T) {
				overSeeds(t, 1, "records everywhere", func(t *testing.T, seed uint64) time.Duration {
					return runUnreliableNetwork(t, seed, members, c.loss, c.settle)
				})
			})
		}
	}
}

func TestUnreliableNetworkAtFullSize(t *testing.T) { TestUnreliableNetwork(t) }

func runUnreliableNetwork(t *testing.T, seed uint64, members int, loss float64, settle time.Duration) (worst time.Duration) {
	random := rand.New(rand.NewPCG(seed, 1))
	link := meshtest.Link{Delay: 10 * time.Millisecond, Jitter: 30 * time.Millisecond, Loss: loss, Twice: 0.05}
	net := meshtest.NewSeeded(t, link, seed)
	var nodes []*meshtest.Node
	steps := make([]atomic.Int64, members)
	for i := range members {
		o := meshtest.Options{Wall: func() time.Time { return time.Now().Add(time.Duration(steps[i].Load())) }}
		if i > 0 {
			o.Join = nodes[:1]
		}
		nodes = append(nodes, net.Start(fmt.Sprintf("m%d", i), o))
	}

	first := until(t, 2*settle, "the first membership", func() string { return disagreement(nodes) })
	t.Logf("first membership after %v", first)

	deaths, longest := 0, time.Duration(0)
	for range 2 {
		// One clock jumps forward or back by up to three years, and one member restarts.
		steps[random.IntN(members)].Add(int64((random.Float64() - 0.5) * float64(6*365*24*time.Hour)))
		i := 1 + random.IntN(members-1)
		nodes[i].Crash()
		nodes[i] = nodes[i].Restart()
		worst = max(worst, until(t, settle, "one membership", func() string { return disagreement(nodes) }))
		n, how := falseDeaths(nodes, 90*time.Second)
		deaths, longest = deaths+n, max(longest, how)
	}

	t.Logf("%d times a living member was taken for dead by another, for %v at most", deaths, longest)
	if longest > 30*time.Second {
		t.Errorf("a live member was listed as dead for %v, want at most 30s", longest)
	}
	until(t, settle, "one membership at the end", func() string { return disagreement(nodes) })
	return worst
}

// falseDeaths watches the nodes for the given duration. It returns how often a node wrongly listed another as not
// alive, and the longest time that this lasted.
func falseDeaths(nodes []*meshtest.Node, during time.Duration) (deaths int, longest time.Duration) {
	type pair struct{ viewer, other string }
	since := make(map[pair]time.Time)
	for start := time.Now(); time.Since(start) < during; time.Sleep(5 * time.Second) {
		for _, viewer := range nodes {
			for _, m := range viewer.Members() {
				p := pair{viewer.Name, m.Name}
				at, wrong := since[p]
				switch {
				case m.State == mesh.Alive && wrong:
					delete(since, p)
				case m.State != mesh.Alive && !wrong:
					deaths++
					since[p] = time.Now()
				case m.State != mesh.Alive:
					longest = max(longest, time.Since(at))
				}
			}
		}
	}
	return deaths, longest
}
