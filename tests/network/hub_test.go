package network

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
)

// TestHubOverIPv6 checks that a cluster keeps working without the hub that all hosts joined through. After the hub
// is killed, a direct session between two sites must continue, and a new device must be usable within a site.
//
// All hosts have global IPv6 addresses, so only the subnet shows whether a member is local or distant. The two
// hosts at the plant find each other with LAN beacons.
func TestHubOverIPv6(t *testing.T) {
	t.Parallel()
	network := lab.NewNetwork(t, "core", "hub", "plant1", "plant2", "farm")
	if out, err := network.Host("core").Command(t.Context(), "sysctl", "-qw", "net.ipv6.conf.all.forwarding=1").CombinedOutput(); err != nil {
		t.Fatalf("enable forwarding: %v: %s", err, out)
	}
	for subnet, names := range [][]string{{"core", "hub"}, {"core", "plant1", "plant2"}, {"core", "farm"}} {
		addresses := map[string]netip.Prefix{}
		for i, name := range names {
			addresses[name] = netip.MustParsePrefix(fmt.Sprintf("2001:db8:%d::%d/64", subnet, i+1))
		}
		network.AddLink(t, fmt.Sprint("net", subnet), addresses)
		for _, name := range names[1:] {
			network.Host(name).IP("link delete eth0")
			network.Host(name).IP("-6 route add default via " + addresses["core"].Addr().String())
		}
	}

	program := lab.Program(t)
	secret := lab.NewSecretBy(t, program)
	hub := lab.StartAgentBy(t, program, network.Host("hub"), "hub", secret, lab.Settings{"mesh": lab.Settings{"hub": true}})
	start := func(name string) *lab.Agent {
		return lab.StartAgentBy(t, program, network.Host(name), name, secret, lab.Settings{
			"mesh": lab.Settings{"lan": true}, "cluster": lab.Settings{"join": []string{"[2001:db8::2]:51821"}},
		})
	}
	plant1, plant2, farm := start("plant1"), start("plant2"), start("farm")

	isDistant := func(n client.Node) bool { return n.State == client.NodeAlive && n.Distant }
	observe.WaitMember(t, farm, plant1, "be distant", isDistant)
	observe.WaitMember(t, plant1, farm, "be distant", isDistant)
	observe.WaitMember(t, plant1, plant2, "be local", func(n client.Node) bool { return n.Path == "direct" && !n.Distant })

	exchange := traffic.UseNewDevice(t, farm, plant2)
	observe.WaitPath(t, farm, "plant2", "direct")
	plant1.MustRun("ping", "farm")
	observe.WaitMember(t, plant1, farm, "stay distant on a direct path", func(n client.Node) bool { return n.Path == "direct" && n.Distant })

	hub.Kill()
	exchange()
	traffic.UseNewDevice(t, plant2, plant1)
}
