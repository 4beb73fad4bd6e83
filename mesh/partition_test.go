package mesh_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
)

// The mesh is split into two halves, in which members restart, leave, crash and are forgotten. After the partition
// heals, all must agree on the newest records, and no departed member may reappear. At full size, the partition
// lasts an hour.
func TestPartitionHeals(t *testing.T) {
	for _, half := range sizes(t, []int{3}, 10) {
		t.Run(fmt.Sprintf("%d+%d", half, half), func(t *testing.T) {
			overSeeds(t, 1, "one membership again", func(t *testing.T, seed uint64) time.Duration {
				return partition(t, seed, half)
			})
		})
	}
}

func TestPartitionHealsAtFullSize(t *testing.T) { TestPartitionHeals(t) }

// gone lists the departed members, which must not reappear.
type gone struct {
	forgotten *meshtest.Node // died before the split, longer ago than ForgetAfter
	dead      *meshtest.Node // died during the split, in the first half
	left      *meshtest.Node // left during the split, in the second half
	restarted map[*meshtest.Node]bool
}

// problem describes a departed member that has reappeared, or returns "" if there is none.
func (g gone) problem(nodes []*meshtest.Node) string {
	for _, n := range nodes {
		// A restarted node may have loaded the forgotten member from disk. It restarts the ForgetAfter timer,
		// because it cannot tell how long it was down.
		if m, known := n.Member(g.forgotten); known && !(m.State == mesh.Known && g.restarted[n]) {
			return fmt.Sprintf("%s knows the forgotten one, as %v", n.Name, m.State)
		}
		for _, other := range []*meshtest.Node{g.dead, g.left} {
			if s := n.State(other); s == mesh.Alive {
				return fmt.Sprintf("%s takes %s, who is gone, for alive", n.Name, other.Name)
			}
		}
	}
	return ""
}

func partition(t *testing.T, seed uint64, size int) time.Duration {
	random := rand.New(rand.NewPCG(seed, 0))
	link := meshtest.Link{Delay: time.Duration(1+random.IntN(50)) * time.Millisecond, Loss: 0.05 * random.Float64()}
	net := meshtest.NewSeeded(t, link, seed)
	beforeCut, beforeChanges, beforeHeal := 3*time.Minute, 3*time.Minute, 6*time.Minute
	if scope.IsFullSize(t) {
		beforeCut, beforeChanges, beforeHeal = 8*time.Minute, 10*time.Minute, 50*time.Minute
	}

	// The member that dies first is forgotten three minutes before the partition ends.
	o := meshtest.Options{ForgetAfter: beforeCut + beforeChanges + beforeHeal - 3*time.Minute}
	var halves [2][]*meshtest.Node
	start := func(half int, name string) *meshtest.Node {
		n := net.Start(name, o)
		if len(o.Join) == 0 {
			o.Join = []*meshtest.Node{n}
		}
		halves[half] = append(halves[half], n)
		return n
	}

	for half := range halves {
		for i := range size {
			start(half, fmt.Sprintf("%c%d", 'a'+half, i))
		}
	}
	g := gone{
		forgotten: start(0, "forgotten"), dead: start(0, "dead"), left: start(1, "left"),
		restarted: make(map[*meshtest.Node]bool),
	}
	all := append(append([]*meshtest.Node{}, halves[0]...), halves[1]...)
	until(t, time.Minute, "the first membership", func() string { return disagreement(all) })

	g.forgotten.Crash()
	time.Sleep(beforeCut)

	net.Cut(halves[0], halves[1])
	time.Sleep(beforeChanges)
	g.dead.Crash()
	g.left.Stop()
	for half := range halves {
		halves[half] = halves[half][:size]
		// The restart changes the epoch and the key, without the other half learning of it.
		i := random.IntN(size)
		halves[half][i].Crash()
		halves[half][i] = halves[half][i].Restart()
		g.restarted[halves[half][i]] = true
	}

	time.Sleep(beforeHeal)
	for half, one := range halves {
		requireHealthy(t, fmt.Sprintf("half %d at the end of the partition", half), one)
		for _, n := range one {
			for _, other := range halves[1-half] {
				if n.State(other) == mesh.Alive {
					t.Fatalf("%s lists %s as alive across the partition", n.Name, other.Name)
				}
			}
		}
	}

	// Heal at a random time, so that the timers are in a different phase for each seed.
	time.Sleep(time.Duration(random.Int64N(int64(time.Minute))))
	net.Heal(halves[0], halves[1])
	all = append(append([]*meshtest.Node{}, halves[0]...), halves[1]...)
	took := until(t, time.Minute, "one membership again", func() string { return disagreement(all) })

	for range 6 {
		if p := g.problem(all); p != "" {
			t.Errorf("after the partition healed: %s", p)
		}
		time.Sleep(30 * time.Second)
	}
	requireHealthy(t, "the mesh three minutes later", all)
	return took
}

// requireHealthy checks that all nodes see each other as alive, and then waits until all have the newest records.
// It has to wait because a lost ping can trigger a suspicion at any time, which the member refutes with a new
// record.
func requireHealthy(t *testing.T, what string, nodes []*meshtest.Node) {
	t.Helper()
	for _, viewer := range nodes {
		for _, n := range nodes {
			if s := viewer.State(n); s != mesh.Alive {
				t.Fatalf("%s: %s lists %s as %v, want alive", what, viewer.Name, n.Name, s)
			}
		}
	}
	until(t, 5*time.Second, "the newest records in "+what, func() string { return disagreement(nodes) })
}
