package network

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/mdns"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/daemons"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/recipe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestJoinThroughPortForward joins two NAT sites through a forwarded non-default port and a dynamic DNS name. A
// session must survive a change of the public address behind that name.
func TestJoinThroughPortForward(t *testing.T) {
	t.Parallel()
	r := recipe.WithoutPage(t, lab.NewNetwork(t))
	r.Network.AddSiteAt(t, "shed", lab.Cone, netip.MustParseAddr("192.0.2.10")).ForwardUDP(t, 40000, lab.MeshPort)
	r.Network.AddSiteAt(t, "garage", lab.Symmetric, netip.MustParseAddr("198.51.100.10"))
	shed, garage, meter := recipe.NewFreshHost(r, "shed"), recipe.NewFreshHost(r, "garage"), lab.NewTTY(t)
	shed.Plug("ttyUSB0", meter.Path, recipe.FTDI, "Adapter")
	shed.Must("serialspan init --name shed")
	shed.StartAgent()
	shed.Must("serialspan publish ttyUSB0 --name meter --line 115200n81 --hold 2m")
	updateName := func() { garage.Must("echo $0 home.test >/etc/hosts", shed.Namespace.Outside.String()) }
	updateName()

	join := "serialspan join --name garage " + observe.Invitation.FindString(shed.Output("serialspan invite"))
	for flags, want := range map[string]string{ // none of these may use up the token
		"":                      "TOKEN --via HOST[:PORT]",
		"--via home.test":       "cannot reach that one. Check the address and any port forward",
		"--via hoem.test:40000": "check the name",
		"--via home.test:70000": "--via needs HOST[:PORT]",
	} {
		if out := garage.Output(join + " " + flags); !strings.Contains(out, want) {
			t.Errorf("join %s does not say %q:\n%s", flags, want, out)
		}
	}

	garage.Must(join + " --via home.test:40000; grep home.test:40000 /etc/serialspan/serialspan.yaml")
	garage.StartAgent()
	garage.Awaits("serialspan devices", "meter")
	garage.Must("serialspan attach meter")
	program := garage.Connect("meter", meter)

	r.Network.Block(t, shed.Namespace.Outside, garage.Namespace.Outside) // or cached ARP and NAT entries would keep the old address working
	shed.Namespace.Renumber(t)
	updateName()
	lab.Exchange(t, program, meter, 256)
	garage.Awaits("serialspan status", "nothing is wrong")
}

// TestJoinFromCloud follows the messages that add a public host to a cluster behind NAT, although init has run there.
// A third host then joins with the placeholder address 127.0.0.1, which older instructions use.
func TestJoinFromCloud(t *testing.T) {
	t.Parallel()
	r := recipe.WithoutPage(t, lab.NewNetwork(t))
	r.Network.AddSiteAt(t, "shed", lab.Cone, netip.MustParseAddr("192.0.2.10"))
	r.Network.AddSiteAt(t, "garage", lab.Cone, netip.MustParseAddr("198.51.100.10"))
	r.Network.AddSite(t, "cloud", lab.OneToOne).ForwardUDP(t, lab.MeshPort, lab.MeshPort)
	shed, garage, cloud := recipe.NewFreshHost(r, "shed"), recipe.NewFreshHost(r, "garage"), recipe.NewFreshHost(r, "cloud")
	meter := lab.NewTTY(t)
	shed.Plug("ttyUSB0", meter.Path, recipe.FTDI, "Adapter")
	shed.Must("serialspan init --name shed")
	shed.StartAgent()
	shed.Must("serialspan publish ttyUSB0 --name meter --line 115200n81")
	cloud.Must("serialspan init --name cloud")

	if out := shed.Output("serialspan invite"); !strings.Contains(out, "serialspan join --secret-file FILE") {
		t.Errorf("invite does not say how to add a cloud server:\n%s", out)
	}
	secret := strings.TrimSpace(shed.Output("serialspan secret show"))
	cloud.Must(`umask 077; echo "$0" >/run/secret; serialspan join --secret-file /run/secret | grep "run this on a member"`, secret)
	cloud.StartAgent()
	shed.Must(`serialspan join "$0"`, cloud.Namespace.Outside.String())
	cloud.Awaits("serialspan devices", "meter")
	cloud.Must("serialspan attach meter")
	lab.Exchange(t, cloud.Connect("meter", meter), meter, 256)

	garage.Must(`echo "$0" | serialspan join 127.0.0.1 --name garage`, secret)
	garage.StartAgent()
	garage.Must(`serialspan join "$0"`, cloud.Namespace.Outside.String())
	garage.Awaits("serialspan devices", "meter")
}

// TestJoinViaRelease checks that `join --via HOST` works when the inviting host runs the previous release.
// The flag needs no support from that host.
func TestJoinViaRelease(t *testing.T) {
	t.Parallel()
	releases.WithPrograms(t, func(t *testing.T, before, _ string) {
		r := recipe.WithoutPage(t, lab.NewNetwork(t, "shed"))
		cloud := r.Network.AddSite(t, "cloud", lab.OneToOne)
		cloud.ForwardUDP(t, lab.MeshPort, lab.MeshPort)
		inviter, shed := lab.StartAgentBy(t, before, cloud, "cloud", lab.NewSecret(t), nil), recipe.NewFreshHost(r, "shed")
		pasted := fmt.Sprintf("serialspan join %s --via %s", observe.Invitation.FindString(inviter.MustRun("invite")), cloud.Outside)
		shed.Must(`echo "$0" | serialspan join --name shed`, pasted)
		shed.StartAgent()
		shed.Awaits("serialspan status", "online, reached directly")
	})
}

// TestJoinByMDNSName: both "join" and the agent resolve NAME.local. The inviting host sends no beacons.
func TestJoinByMDNSName(t *testing.T) {
	t.Parallel()
	r, secret := recipe.WithoutPage(t, lab.NewLink(t, "hub", "shed", "garage")), lab.NewSecret(t)
	host := r.Network.Host("hub")
	hub := lab.StartAgent(t, host, "hub", secret, nil)
	daemons.Announce(t, host, mdns.Service{Type: "_ssh._tcp", Name: "hub", Host: "hub", Port: 22})
	for name, args := range map[string]string{
		"shed":   observe.Invitation.FindString(hub.MustRun("invite")) + " --via hub.local",
		"garage": "hub.local --secret-file " + secret,
	} {
		h := recipe.NewFreshHost(r, name)
		h.Must("serialspan join --name $0 $1; grep hub.local /etc/serialspan/serialspan.yaml", name, args)
		h.StartAgent()
		h.Awaits("serialspan status | grep ^hub", "online")
	}
}

// TestOldJoinAddressIsANote uses an outdated join address, as after a DHCP change. Beacons still find the host, so
// status must report the address as a note.
func TestOldJoinAddressIsANote(t *testing.T) {
	t.Parallel()
	network, secret, lan := lab.NewLink(t, "shed", "server"), lab.NewSecret(t), lab.Settings{"lan": true}
	lab.StartAgent(t, network.Host("shed"), "shed", secret, lab.Settings{"mesh": lan})
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{"mesh": lan, "cluster": lab.Settings{"join": []string{"10.93.0.57"}}})
	observe.AwaitPrinted(t, "the note", func() string {
		out, _ := server.Run("status", "--json")
		return out
	}, "note-join-address")
	t.Log(server.MustRun("status"))
}

// TestKnownHostOffIsOneProblem starts the consumer while its join host, which owns the attached device, is still
// off. Status must report a single problem that names both the host and the attachment.
func TestKnownHostOffIsOneProblem(t *testing.T) {
	t.Parallel()
	network, secret := lab.NewLink(t, "shed", "server"), lab.NewSecret(t)
	shed := lab.StartAgent(t, network.Host("shed"), "shed", secret, lab.Settings{"devices": lab.Device("lock", lab.NewTTY(t).Path)})
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{"cluster": lab.Settings{"join": []string{shed.Host().Addr.String()}}})
	server.WaitDevice("lock")
	server.MustRun("attach", "lock", "--pty", filepath.Join(server.Dir, "lock"))

	server.Stop()
	shed.Stop()
	server.Start()
	wait.For(t, "one problem that explains the attachment", func() error {
		s, err := server.Client().Status(t.Context())
		isOffline := len(s.Problems) == 1 && s.ProblemDetails[0].Code == problem.NodeOffline
		if !isOffline || !strings.Contains(s.Problems[0], "host shed") || !strings.Contains(s.Problems[0], "attachment") {
			return fmt.Errorf("the problems are %q (%v)", s.Problems, err)
		}
		return nil
	})
}
