package agent_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/scope"
)

// An idle host on a high-latency link, such as satellite, is not reported as unresponsive, but a crashed one is.
func TestSlowNodeIsNotSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 300 * time.Millisecond})
		edge := f.start(&node{name: "edge"})
		consumer := f.start(&node{name: "consumer", join: []string{edge.addr.String()}})
		f.net.WaitFor(20*time.Second, "the consumer to resolve the stick", consumer.resolves("edge-stick"))
		away := func() bool {
			consumer.AskNodes(t.Context())
			return slices.ContainsFunc(consumer.Devices(), func(d client.Device) bool { return d.State == registry.StateAway })
		}

		idlePeriods := 1
		if scope.IsFullSize(t) {
			idlePeriods = 5
		}
		for range idlePeriods {
			time.Sleep(11*time.Minute + 700*time.Millisecond)
			if away() {
				t.Error("the stick is marked unavailable although its host responds")
			}
		}

		edge.crash()
		time.Sleep(3 * time.Second) // let the cached probe results expire
		if !away() {
			t.Error("the stick is still available after its host crashed")
		}
	})
}

func TestSlowNodeIsNotSilentAtFullSize(t *testing.T) { TestSlowNodeIsNotSilent(t) }

// A crashed host is shown as silent before gossip detects the failure, even if it publishes no devices.
func TestSilentWithoutDevices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		edge := f.start(&node{name: "edge"})
		consumer := f.start(&node{name: "consumer", join: []string{edge.addr.String()}})
		f.net.WaitFor(20*time.Second, "the consumer to resolve the stick", consumer.resolves("edge-stick"))
		state := func() client.NodeState {
			edge.AskNodes(t.Context())
			nodes := edge.Nodes()
			return nodes[slices.IndexFunc(nodes, func(n client.Node) bool { return n.Name == "consumer" })].State
		}

		time.Sleep(time.Minute)
		if now := state(); now != client.NodeAlive {
			t.Errorf("a responding host is %s, want alive", now)
		}

		consumer.crash()
		time.Sleep(3 * time.Second) // let the cached probe results expire
		if now := state(); now != client.NodeSilent {
			t.Errorf("a crashed host is %s, want silent", now)
		}
	})
}
