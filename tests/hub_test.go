package tests

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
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
	waitMember(t, farm, plant1, "be distant", isDistant)
	waitMember(t, plant1, farm, "be distant", isDistant)
	waitMember(t, plant1, plant2, "be local", func(n client.Node) bool { return n.Path == "direct" && !n.Distant })

	exchange := useNewDevice(t, farm, plant2)
	waitPath(t, farm, "plant2", "direct")
	plant1.MustRun("ping", "farm")
	waitMember(t, plant1, farm, "stay distant on a direct path", func(n client.Node) bool { return n.Path == "direct" && n.Distant })

	hub.Kill()
	exchange()
	useNewDevice(t, plant2, plant1)
}

// waitMember waits until an agent's entry for a member passes a check.
func waitMember(t *testing.T, viewer, member *lab.Agent, what string, check func(client.Node) bool) {
	t.Helper()
	viewer.WaitControl()
	wait.For(t, fmt.Sprintf("%s to %s at %s", member.Name, what, viewer.Name), func() error {
		if n := nodeOf(t, viewer, member.Name); !check(n) {
			return fmt.Errorf("member = %+v", n)
		}
		return nil
	})
}

// useNewDevice publishes a device, attaches it and sends data in both directions. The returned function repeats
// the exchange.
func useNewDevice(t *testing.T, consumer, owner *lab.Agent) (exchange func()) {
	t.Helper()
	device, name := lab.NewTTY(t), owner.Name+"-device"
	owner.WaitControl()
	owner.MustRun("publish", device.Path, "--name", name)
	consumer.WaitDevice(name)
	link := filepath.Join(consumer.Dir, name)
	consumer.MustRun("attach", name, "--pty", link)
	app := lab.OpenTTY(t, link)
	exchange = func() {
		consumer.WaitAttachment(link, client.AttachmentConnected)
		lab.Exchange(t, app, device, 4<<10)
	}
	exchange()
	return exchange
}
