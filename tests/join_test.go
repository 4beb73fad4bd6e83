package tests

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/mdns"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// freshHost has no configuration until the test runs "init" or "join" on it. It uses the default paths.
type freshHost struct{ *recipeHost }

// newFreshHost gives a host of the network its own /etc, /run and /var/lib.
func newFreshHost(r *recipe, name string) freshHost {
	r.t.Helper()
	h := freshHost{r.newHost(name)}
	h.must(`mkdir etc; cp /etc/passwd /etc/group etc; mount --bind etc /etc
mount -t tmpfs -o mode=755 tmpfs /run; mkdir var-lib; mount --bind var-lib /var/lib`)
	r.shells[name] = func(line string) *exec.Cmd { return h.command("sh", "-c", "exec "+line) }
	return h
}

// withoutPage returns a recipe that has a network but no commands to type.
func withoutPage(t *testing.T, network *lab.Network) *recipe {
	lab.NeedTools(t, "nsenter")
	return &recipe{t: t, network: network, shells: map[string]func(string) *exec.Cmd{}}
}

// output returns what a command prints, whether it succeeds or not.
func (h freshHost) output(line string) string {
	out, _ := h.command("sh", "-c", line).CombinedOutput()
	return string(out)
}

// awaits repeats a command until it prints a text.
func (h freshHost) awaits(line, want string) {
	h.r.t.Helper()
	awaitPrinted(h.r.t, line+" on "+h.host.Name, func() string { return h.output(line) }, want)
}

// startAgent starts the agent directly, in place of the system service.
func (h freshHost) startAgent() {
	h.r.t.Helper()
	lab.Run(h.r.t, h.host, filepath.Join(h.home, "serialspan"), "agent")
	h.awaits("serialspan nodes >/dev/null && echo is-running", "is-running")
}

// connect opens an attached device as a program does, and exchanges bytes with the device's end.
func (h freshHost) connect(name string, device lab.End) *os.File {
	h.r.t.Helper()
	program := h.open("/dev/serialspan/" + name)
	h.awaits("serialspan attachments", " connected")
	lab.Exchange(h.r.t, program, device, 256)
	return program
}

// playCloud runs the cloud recipe. The server does not know its public address, and two homes can reach each other
// only through it.
func playCloud(t *testing.T, r *recipe) {
	port, err := strconv.Atoi(r.quoted(`UDP port (\d+)`)[0])
	if err != nil {
		t.Fatal(err)
	}
	r.network = lab.NewNetwork(t)
	r.network.AddSiteAt(t, "server", lab.OneToOne, netip.MustParseAddr("203.0.113.10")).ForwardUDP(t, port, port)
	r.network.AddSiteAt(t, "shed", lab.Symmetric, netip.MustParseAddr("192.0.2.10"))
	r.network.AddSiteAt(t, "garage", lab.Symmetric, netip.MustParseAddr("198.51.100.10"))
	server, shed, garage := newFreshHost(r, "server"), newFreshHost(r, "shed"), newFreshHost(r, "garage")
	meter, heating := lab.NewTTY(t), lab.NewTTY(t)
	shed.plug("ttyUSB0", meter.Path, ftdi, "Adapter")
	shed.plug("ttyUSB1", heating.Path, ftdi, "Adapter")

	r.run("init")
	server.startAgent()
	for _, home := range []freshHost{shed, garage} {
		printed := r.runWith("invite", nil)
		// By the second invitation, shed has observed the server's public address. The --via hint must still
		// appear.
		if !strings.Contains(printed, "--via HOST") {
			t.Errorf("invite does not offer --via to %s", home.host.Name)
		}
		r.steps[0].command = strings.Replace(r.steps[0].command, "TOKEN", invitation.FindString(printed), 1)
		r.run("join")
		home.startAgent()
		server.awaits("serialspan nodes", home.host.Name)
	}

	r.run("publish")
	r.run("publish")
	server.awaits("serialspan devices", "meter")
	garage.awaits("serialspan devices", "heating")
	r.run("attach")
	r.run("attach")
	server.connect("meter", meter)
	garage.connect("heating", heating)
	r.await("status")
}

// TestJoinThroughPortForward joins two NAT sites through a forwarded non-default port and a dynamic DNS name. A
// session must survive a change of the public address behind that name.
func TestJoinThroughPortForward(t *testing.T) {
	t.Parallel()
	r := withoutPage(t, lab.NewNetwork(t))
	r.network.AddSiteAt(t, "shed", lab.Cone, netip.MustParseAddr("192.0.2.10")).ForwardUDP(t, 40000, meshPort)
	r.network.AddSiteAt(t, "garage", lab.Symmetric, netip.MustParseAddr("198.51.100.10"))
	shed, garage, meter := newFreshHost(r, "shed"), newFreshHost(r, "garage"), lab.NewTTY(t)
	shed.plug("ttyUSB0", meter.Path, ftdi, "Adapter")
	shed.must("serialspan init --name shed")
	shed.startAgent()
	shed.must("serialspan publish ttyUSB0 --name meter --line 115200n81 --hold 2m")
	updateName := func() { garage.must("echo $0 home.test >/etc/hosts", shed.host.Outside.String()) }
	updateName()

	join := "serialspan join --name garage " + invitation.FindString(shed.output("serialspan invite"))
	for flags, want := range map[string]string{ // none of these may use up the token
		"":                      "TOKEN --via HOST[:PORT]",
		"--via home.test":       "no response from 192.0.2.10:51821. Check the address and any port forward",
		"--via hoem.test:40000": "check the name",
		"--via home.test:70000": "--via needs HOST[:PORT]",
	} {
		if out := garage.output(join + " " + flags); !strings.Contains(out, want) {
			t.Errorf("join %s does not say %q:\n%s", flags, want, out)
		}
	}

	garage.must(join + " --via home.test:40000; grep home.test:40000 /etc/serialspan/serialspan.yaml")
	garage.startAgent()
	garage.awaits("serialspan devices", "meter")
	garage.must("serialspan attach meter")
	program := garage.connect("meter", meter)

	r.network.Block(t, shed.host.Outside, garage.host.Outside) // or cached ARP and NAT entries would keep the old address working
	shed.host.Renumber(t)
	updateName()
	lab.Exchange(t, program, meter, 256)
	garage.awaits("serialspan status", "nothing is wrong")
}

// TestJoinViaRelease checks that `join --via HOST` works when the inviting host runs the previous release.
// The flag needs no support from that host.
func TestJoinViaRelease(t *testing.T) {
	t.Parallel()
	newest := promisedReleases[len(promisedReleases)-1]
	withReleases(t, newest.version, func(t *testing.T, before, _ string) {
		r := withoutPage(t, lab.NewNetwork(t, "shed"))
		cloud := r.network.AddSite(t, "cloud", lab.OneToOne)
		cloud.ForwardUDP(t, meshPort, meshPort)
		inviter, shed := lab.StartAgentBy(t, before, cloud, "cloud", lab.NewSecret(t), nil), newFreshHost(r, "shed")
		pasted := fmt.Sprintf("serialspan join %s --via %s", invitation.FindString(inviter.MustRun("invite")), cloud.Outside)
		shed.must(`echo "$0" | serialspan join --name shed`, pasted)
		shed.startAgent()
		shed.awaits("serialspan status", "online, reached directly")
	})
}

// TestJoinByMDNSName: both "join" and the agent resolve NAME.local. The inviting host sends no beacons.
func TestJoinByMDNSName(t *testing.T) {
	t.Parallel()
	r, secret := withoutPage(t, lab.NewLink(t, "hub", "shed", "garage")), lab.NewSecret(t)
	host := r.network.Host("hub")
	hub := lab.StartAgent(t, host, "hub", secret, nil)
	announce(t, host, mdns.Service{Type: "_ssh._tcp", Name: "hub", Host: "hub", Port: 22})
	for name, args := range map[string]string{
		"shed":   invitation.FindString(hub.MustRun("invite")) + " --via hub.local",
		"garage": "hub.local --secret-file " + secret,
	} {
		h := newFreshHost(r, name)
		h.must("serialspan join --name $0 $1; grep hub.local /etc/serialspan/serialspan.yaml", name, args)
		h.startAgent()
		h.awaits("serialspan status | grep ^hub", "online")
	}
}

// TestOldJoinAddressIsANote uses an outdated join address, as after a DHCP change. Beacons still find the host, so
// status must report the address as a note.
func TestOldJoinAddressIsANote(t *testing.T) {
	t.Parallel()
	network, secret, lan := lab.NewLink(t, "shed", "server"), lab.NewSecret(t), lab.Settings{"lan": true}
	lab.StartAgent(t, network.Host("shed"), "shed", secret, lab.Settings{"mesh": lan})
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{"mesh": lan, "cluster": lab.Settings{"join": []string{"10.93.0.57"}}})
	awaitPrinted(t, "the note", func() string {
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
