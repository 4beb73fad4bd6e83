package agent_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// Three hosts stall in turn during a session. No data may be lost, duplicated or reordered. Traffic must resume
// soon after each stall, and all members must be online at the end.
func TestStalledHosts(t *testing.T) {
	for seed := range seeds.Few(t, 4) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runStalls(t, seed) })
		})
	}
}

func runStalls(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	f := newSeededClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond}, seed)
	edge := f.start(&node{name: "edge"})
	join := []string{edge.addr.String()}
	consumer, third := f.start(&node{name: "consumer", join: join}), f.start(&node{name: "third", join: join})
	nodes := []*node{edge, consumer, third}
	f.net.WaitFor(5*time.Second, "the device at the consumer", consumer.resolves("edge-stick"))

	stream, err := consumer.use(t.Context(), "edge-stick")
	if err != nil {
		t.Fatal(err)
	}
	c := newTraffic(stream, seed)
	var running sync.WaitGroup
	running.Go(c.write)
	running.Go(c.read)

	for round := range 3 * len(nodes) {
		time.Sleep(time.Duration(random.Int64N(int64(500 * time.Millisecond))))
		stalled := nodes[round%len(nodes)]
		before, _ := c.counts()
		length := f.net.Stall(stalled.addr)
		time.Sleep(length)
		sent, back := c.counts()
		if isHeld := back <= before; isHeld != (stalled != third) {
			t.Errorf("%s stalled for %v after byte %d, and %d bytes were echoed; want the echo to pause only for the session's hosts", stalled.name, length, before, back)
		}
		f.net.WaitFor(2*time.Second, fmt.Sprintf("the echo after %s has stalled for %v", stalled.name, length), func() bool {
			_, back := c.counts()
			return back >= sent
		})
	}

	c.finish()
	running.Wait()
	if sent, back := c.counts(); c.failed != nil || sent != back {
		t.Errorf("%d bytes sent, %d came back, %v", sent, back, c.failed)
	}
	for _, n := range nodes {
		wait.InVirtualTime(t, 30*time.Second, "all to be alive at "+n.name, func() bool { return n.Status().Members == len(nodes) })
	}
}
