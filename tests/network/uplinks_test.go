package network

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// farStick is a session between an edge and a consumer that both join through a cloud host.
type farStick struct {
	edge, consumer *lab.Agent
	device         *lab.TTY
	app            *os.File
}

// farOptions configures openFarStick. The zero value runs the current build with default settings.
type farOptions struct {
	cloud, sites string // binaries for the cloud host and for both sites
	seed         string
	metered      bool // sets mesh.metered on the host "edge", which has the device
}

func openFarStick(t *testing.T, network *lab.Network, o farOptions) *farStick {
	t.Helper()
	for _, program := range []*string{&o.cloud, &o.sites} {
		if *program == "" {
			*program = lab.Program(t)
		}
	}
	if o.seed == "" {
		o.seed = network.Host("cloud").Addr.String()
	}

	secret, join, f := lab.NewSecret(t), lab.Settings{"join": []string{o.seed}}, &farStick{device: lab.NewTTY(t)}
	lab.StartAgentBy(t, o.cloud, network.Host("cloud"), "cloud", secret, nil)
	f.edge = lab.StartAgentBy(t, o.sites, network.Host("edge"), "edge", secret, lab.Settings{
		"cluster": join, "devices": lab.Device("far-stick", f.device.Path), "mesh": lab.Settings{"listen": ":51821", "lan": false, "metered": o.metered},
	})
	f.consumer = lab.StartAgentBy(t, o.sites, network.Host("consumer"), "consumer", secret, lab.Settings{"cluster": join})

	f.consumer.WaitDevice("far-stick")
	link := filepath.Join(f.consumer.Dir, "stick")
	f.consumer.MustRun("attach", "far-stick", "--pty", link)
	f.app = lab.OpenTTY(t, link)
	f.consumer.WaitAttachment(link, client.AttachmentConnected)
	return f
}

// wantPath waits until the consumer reaches the edge over the given path.
func (f *farStick) wantPath(t *testing.T, want string) {
	t.Helper()
	wait.For(t, "the path to be "+want, wait.Every(200*time.Millisecond, func() error {
		nodes, err := f.consumer.Client().Nodes(t.Context())
		if err == nil && !slices.ContainsFunc(nodes, func(n client.Node) bool { return n.Name == "edge" && n.Path == want }) {
			err = fmt.Errorf("the nodes are %+v", nodes)
		}
		return err
	}))
}

// carries checks that size bytes get through in each direction without a gap.
func (f *farStick) carries(t *testing.T, size int) {
	t.Helper()
	lab.Exchange(t, f.app, f.device, size)
	if s := observe.SessionOf(t, f.consumer.Client(), "far-stick"); s.Gaps > 0 {
		t.Errorf("the session has gaps: %+v", s)
	}
}

// behindRouters returns a cloud host, and an edge and a consumer behind routers.
func behindRouters(t *testing.T, nat lab.NAT) *lab.Network {
	t.Helper()
	network := lab.NewNetwork(t, "cloud")
	network.AddSite(t, "edge", nat)
	network.AddSite(t, "consumer", nat)
	return network
}

var pathBehind = map[string]lab.NAT{"direct": lab.Cone, "via cloud": lab.Symmetric}

// TestSmallMTU checks that sessions work when the edge's uplink drops large packets, IP fragments and ICMP.
func TestSmallMTU(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	for _, way := range []struct{ name, path, cloud string }{
		{"direct", "direct", ""}, {"relayed", "via cloud", ""}, {"relayed by a release", "via cloud", releases.NewestProgram(t)},
	} {
		for _, c := range []struct {
			ipv6 bool
			mtu  int
			late bool // the MTU shrinks during the session
		}{{false, 1280, false}, {true, 1280, false}, {false, 1428, false}, {true, 1428, false}, {true, 1280, true}} {
			t.Run(fmt.Sprintf("%s %+v", way.name, c), func(t *testing.T) {
				t.Parallel()
				network := lab.NewNetwork(t, "cloud", "edge", "consumer")
				if c.ipv6 {
					network.UseIPv6(t)
				}
				if way.path != "direct" {
					network.Separate(t, network.Host("edge"), network.Host("consumer"))
				}
				if !c.late {
					network.Squeeze(t, network.Host("edge"), c.mtu)
				}

				f := openFarStick(t, network, farOptions{cloud: way.cloud})
				f.wantPath(t, way.path)
				if c.late {
					f.carries(t, 16<<10)
					network.Squeeze(t, network.Host("edge"), c.mtu)
				}
				f.carries(t, 64<<10)
			})
		}
	}
}

// TestSameLink checks that members on the same LAN use full-size datagrams, and switch to smaller ones when the
// MTU shrinks.
func TestSameLink(t *testing.T) {
	t.Parallel()
	network := lab.NewLink(t, "cloud", "edge", "consumer")
	f := openFarStick(t, network, farOptions{})
	f.wantPath(t, "direct")
	for _, c := range []struct{ mtu, longest int }{{1500, 1296}, {1280, 1120}} {
		network.Host("edge").IP(fmt.Sprintf("link set eth0 mtu %d", c.mtu))
		f.carries(t, 64<<10)
		sizes, err := f.consumer.Client().PathSizes(t.Context())
		if err != nil || !slices.ContainsFunc(sizes, func(s client.PathSize) bool { return s.Node == "edge" && s.Data == c.longest }) {
			t.Errorf("at an MTU of %d the sizes are %+v, %v; want %d to the edge", c.mtu, sizes, err, c.longest)
		}
	}
}

// TestNATChangesAtRest checks that an idle session survives a change of either site's public address.
func TestNATChangesAtRest(t *testing.T) {
	t.Parallel()
	for path, nat := range pathBehind {
		for _, site := range []string{"edge", "consumer"} {
			t.Run(path+", "+site, func(t *testing.T) {
				t.Parallel()
				network := behindRouters(t, nat)
				f := openFarStick(t, network, farOptions{})
				f.wantPath(t, path)
				lab.Pass(t, 2*time.Second)
				network.Host(site).Renumber(t)
				f.carries(t, 256)
			})
		}
	}
}

// TestRelayMoves changes the address and DNS record of the only relay. The session must continue without a gap.
func TestRelayMoves(t *testing.T) {
	t.Parallel()
	network, dir := behindRouters(t, lab.Symmetric), t.TempDir()
	cloud, hosts, program := network.Host("cloud"), filepath.Join(dir, "hosts"), filepath.Join(dir, "serialspan")
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	write(hosts, cloud.Addr.String()+" hub.test\n")
	write(program, fmt.Sprintf("#!/bin/sh\nexec unshare --mount sh -ec 'mount --bind %s /etc/hosts; exec \"$0\" \"$@\"' %s \"$@\"\n", hosts, lab.Program(t)))
	f := openFarStick(t, network, farOptions{sites: program, seed: "hub.test"})
	f.wantPath(t, "via cloud")
	cloud.Renumber(t)
	write(hosts, cloud.Addr.String()+" hub.test\n")
	f.carries(t, 256)
}

// TestIdleTraffic checks that an idle session's traffic, measured over two ping intervals, settles within its
// daily budget. The Idle benchmark measures the average over a longer time.
func TestIdleTraffic(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		path    string
		metered bool
		window  time.Duration
		most    float64 // MB a day
	}{{"direct", false, 20 * time.Second, 30}, {"via cloud", false, 20 * time.Second, 35}, {"direct", true, 50 * time.Second, 6}} {
		t.Run(fmt.Sprintf("%s, metered %v", c.path, c.metered), func(t *testing.T) {
			t.Parallel()
			network := behindRouters(t, pathBehind[c.path])
			count := network.Count(t, network.Host("edge"))
			f := openFarStick(t, network, farOptions{metered: c.metered})
			f.wantPath(t, c.path)

			const step = 5 * time.Second
			var counts []int
			wait.Within(t, "the traffic to settle", 5*time.Minute, wait.Every(step, func() error {
				counts = append(counts, count())
				first := len(counts) - 1 - int(c.window/step)
				if first < 0 {
					return fmt.Errorf("it was not watched for %v", c.window)
				}
				perDay := float64(counts[len(counts)-1]-counts[first]) / 1e6 * 24 / c.window.Hours()
				if perDay > c.most {
					return fmt.Errorf("it is %.1f MB a day", perDay)
				}
				t.Logf("%.1f MB a day", perDay)
				return nil
			}))

			status, err := f.edge.Client().Status(t.Context())
			// Allow 25% for probes that are sent but never arrive.
			if own, all := int(status.Traffic.Sent+status.Traffic.Received), count(); err != nil || own > all*5/4 || own < all*3/4 {
				t.Errorf("the edge counted %d bytes and the router %d (error: %v), want them within 25%%", own, all, err)
			}
			if out := f.edge.MustRun("status", "-v"); !strings.Contains(out, "B a day") {
				t.Errorf("status -v does not show the daily traffic:\n%s", out)
			}
			f.carries(t, 256)
		})
	}
}
