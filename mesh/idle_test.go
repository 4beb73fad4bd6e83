package mesh_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
)

// overhead is the size of a datagram's IPv4 and UDP headers, in bytes.
const overhead = 20 + 8

// kinds names each datagram type by its first byte. Types 1 to 4 are from section 5.4 of the WireGuard white
// paper, and the rest are from packages join and probe.
var kinds = map[byte]string{
	1: "initiation", 2: "response", 3: "cookie", 4: "data", 5: "join 1", 6: "join 2", 7: "join 3", 8: "probe",
}

// traffic is the average amount that one member sends per second.
type traffic struct {
	datagrams, bytes float64 // bytes includes the IP and UDP headers
	kinds            string
}

// measure returns the average traffic that the nodes send over the given duration.
func measure(nodes []*meshtest.Node, during time.Duration) traffic {
	total := func() map[byte]meshtest.Traffic {
		sum := make(map[byte]meshtest.Traffic)
		for _, n := range nodes {
			for kind, t := range n.Sent() {
				sum[kind] = meshtest.Traffic{Datagrams: sum[kind].Datagrams + t.Datagrams, Bytes: sum[kind].Bytes + t.Bytes}
			}
		}
		return sum
	}

	before := total()
	time.Sleep(during)
	after := total()

	var all traffic
	var text []string
	per := 1 / (during.Seconds() * float64(len(nodes)))
	for _, kind := range slices.Sorted(maps.Keys(after)) {
		datagrams := float64(after[kind].Datagrams-before[kind].Datagrams) * per
		bytes := float64(after[kind].Bytes-before[kind].Bytes)*per + datagrams*overhead
		all.datagrams += datagrams
		all.bytes += bytes
		text = append(text, fmt.Sprintf("%s %.1f", kinds[kind], bytes))
	}
	all.kinds = strings.Join(text, ", ")
	return all
}

// startCluster starts n nodes that join through the first one, and waits until they agree on the membership.
func startCluster(t *testing.T, net *meshtest.Network, n int, o meshtest.Options) []*meshtest.Node {
	t.Helper()
	nodes := []*meshtest.Node{net.Start("m0", o)}
	o.Join = nodes[:1:1]
	for i := 1; i < n; i++ {
		nodes = append(nodes, net.Start(fmt.Sprintf("m%d", i), o))
	}
	until(t, 3*time.Minute, "one membership", func() string { return disagreement(nodes) })
	return nodes
}

// maxIdleTraffic is the most that an idle member may send, in bytes per second. It is a fifth of the 2 kB/s budget for a
// cluster of 1,000 members.
const maxIdleTraffic = 400

// TestIdleTraffic checks that idle members send no more than maxIdleTraffic.
func TestIdleTraffic(t *testing.T) {
	for _, members := range sizes(t, []int{3, 10}, 50) {
		if !scope.HasCase(t, members == 3) {
			continue
		}
		t.Run(fmt.Sprintf("%d members", members), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := newNetwork(t, lan)
				nodes := startCluster(t, net, members, meshtest.Options{})
				time.Sleep(10 * time.Minute)
				got := measure(nodes, 10*time.Minute)
				t.Logf("%.0f bytes/s, %.2f datagrams/s per member (%s)", got.bytes, got.datagrams, got.kinds)
				if got.bytes > maxIdleTraffic {
					t.Errorf("each member sends %.0f bytes/s, want at most %d", got.bytes, maxIdleTraffic)
				}
			})
		})
	}
}

func TestIdleTrafficAtFullSize(t *testing.T) { TestIdleTraffic(t) }

// TestTrafficToDeadMembers crashes half of the members, and checks that the survivors' retry traffic stays bounded.
func TestTrafficToDeadMembers(t *testing.T) {
	for _, members := range sizes(t, []int{4, 12}, 20) {
		if !scope.HasCase(t, members == 4) {
			continue
		}

		t.Run(fmt.Sprintf("%d members", members), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := newNetwork(t, lan)
				nodes := startCluster(t, net, members, meshtest.Options{})
				for _, n := range nodes[:members/2] {
					n.Crash()
				}
				nodes = nodes[members/2:]

				first := measure(nodes, 10*time.Minute)
				t.Logf("first 10 minutes: %.0f bytes/s, %.2f datagrams/s per member (%s)", first.bytes, first.datagrams, first.kinds)
				then := measure(nodes, 10*time.Minute)
				t.Logf("then: %.0f bytes/s, %.2f datagrams/s per member (%s)", then.bytes, then.datagrams, then.kinds)

				// Each dead member gets a 1,200-byte join message twice a minute, and at most eight members are
				// retried at a time.
				if most := maxIdleTraffic + float64(min(members/2, 8))*(1200+overhead)*2/60*1.25; then.bytes > most {
					t.Errorf("each member sends %.0f bytes/s, want at most %.0f", then.bytes, most)
				}
			})
		})
	}
}

func TestTrafficToDeadMembersAtFullSize(t *testing.T) { TestTrafficToDeadMembers(t) }
