package mesh_test

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/meshtest"
)

// When a whole site starts at once, a host's traffic for each other member stays within the budget.
// Every host has all addresses in its join list, so that all pairs meet at once.
func TestSiteStartsAtOnce(t *testing.T) {
	const hosts, budget = 20, 25_000
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		var addresses []string
		for range hosts {
			addresses = append(addresses, net.Addr().String())
		}
		var nodes []*meshtest.Node
		for i, a := range addresses {
			nodes = append(nodes, net.Start(fmt.Sprint("h", i), meshtest.Options{Addr: netip.MustParseAddrPort(a), JoinAddress: addresses, PassThrough: true}))
		}
		took := until(t, 10*time.Second, "one membership", func() string { return disagreement(nodes) })
		time.Sleep(3 * time.Second) // for the exchanges that are still queued
		var sent uint64
		for _, n := range nodes {
			_, bytes := n.Traffic()
			sent += bytes
		}
		perMember := sent / (hosts * (hosts - 1))
		t.Logf("one membership after %v, %d bytes per member", took, perMember)
		if perMember > budget {
			t.Errorf("a host sent %d bytes per member, want at most %d", perMember, budget)
		}
	})
}
