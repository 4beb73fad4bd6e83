package bench

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// deviceName is the name under which a cluster publishes its device.
const deviceName = "bench"

// quietly returns the given settings with the log level set to the product's default. Package lab would otherwise
// log every event.
func quietly(more lab.Settings) lab.Settings {
	all := lab.Settings{"log": lab.Settings{"level": "info"}}
	maps.Copy(all, more)
	return all
}

// joining returns the cluster section of a configuration that joins through the given hosts.
func joining(hosts ...*lab.Host) lab.Settings {
	var addresses []string
	for _, h := range hosts {
		addresses = append(addresses, h.Addr.String())
	}
	return lab.Settings{"join": addresses}
}

// cluster is an edge that publishes a device, a consumer, and an optional third member.
type cluster struct {
	network               *lab.Network
	device                *device
	edge, consumer, third *lab.Agent // third may be nil
	link                  string     // path of the PTY attachment on the consumer
	secret                string     // path of the cluster secret file
}

// newCluster starts agents on the hosts "edge" and "consumer". If withThird is set, both join through an
// additional agent on the host "third". Otherwise the consumer joins the edge, or an edge behind NAT the consumer.
func newCluster(tb testing.TB, program string, n *lab.Network, withThird bool) *cluster {
	tb.Helper()
	return newClusterWith(tb, program, n, withThird, nil)
}

// newClusterWith is newCluster with more settings for the edge.
func newClusterWith(tb testing.TB, program string, n *lab.Network, withThird bool, more lab.Settings) *cluster {
	tb.Helper()
	c := &cluster{network: n, device: newDevice(tb)}
	secret := lab.NewSecretBy(tb, program)
	c.secret = secret

	edge := lab.Settings{"devices": lab.Device(deviceName, c.device.Path)}
	maps.Copy(edge, more)
	consumer := lab.Settings{}
	switch {
	case withThird:
		third := n.Host("third")
		c.third = lab.StartAgentBy(tb, program, third, "third", secret, quietly(nil))
		edge["cluster"], consumer["cluster"] = joining(third), joining(third)
	case n.Host("edge").Outside.IsValid():
		edge["cluster"] = joining(n.Host("consumer"))
	default:
		consumer["cluster"] = joining(n.Host("edge"))
	}
	c.edge = lab.StartAgentBy(tb, program, n.Host("edge"), "edge", secret, quietly(edge))
	c.consumer = lab.StartAgentBy(tb, program, n.Host("consumer"), "consumer", secret, quietly(consumer))

	c.consumer.WaitDevice(deviceName)
	c.link = filepath.Join(c.consumer.Dir, "tty")
	c.consumer.MustRun("attach", deviceName, "--pty", c.link)
	return c
}

// chain opens the consumer's PTY, waits until the device responds, and returns the resulting chain.
func (c *cluster) chain(tb testing.TB) *chain {
	tb.Helper()
	app := lab.OpenTTY(tb, c.link)
	c.consumer.WaitAttachment(c.link, client.AttachmentConnected)
	awaitEcho(tb, app)
	return &chain{device: c.device, app: app, pids: c.pids, network: c.network}
}

func (c *cluster) pids() []int {
	pids := []int{c.edge.PID, c.consumer.PID}
	if c.third != nil {
		pids = append(pids, c.third.PID)
	}
	return pids
}

// path returns how the consumer reaches the edge.
func (c *cluster) path(tb testing.TB) (string, error) {
	nodes, err := c.consumer.Client().Nodes(tb.Context())
	if err != nil {
		return "", err
	}
	for _, n := range nodes {
		if n.Name == "edge" {
			return n.Path, nil
		}
	}
	return "", errors.New("no node edge")
}

// wantPath waits until the consumer reports the given path to the edge.
func (c *cluster) wantPath(tb testing.TB, want string) {
	tb.Helper()
	wait.For(tb, "the path to be "+want, func() error {
		is, err := c.path(tb)
		if err == nil && is != want {
			err = fmt.Errorf("it is %q", is)
		}
		return err
	})
}

func openTunnel(tb testing.TB, program string) (*chain, string) {
	c := newCluster(tb, program, hosts(tb), false)
	one := c.chain(tb)
	c.wantPath(tb, "direct")
	return one, ""
}

func openMaxStale(tb testing.TB, program string) (*chain, string) {
	c := newCluster(tb, program, hosts(tb), false)
	c.setMaxStale()
	one := c.chain(tb)
	c.wantPath(tb, "direct")
	return one, ""
}

// setMaxStale gives the device a limit. Call it before chain.
func (c *cluster) setMaxStale() { c.edge.MustRun("publish", deviceName, "--max-stale", "1s") }

func openRelay(tb testing.TB, program string) (*chain, string) {
	n := hosts(tb, "third")
	n.Block(tb, n.Host("edge").Addr, n.Host("consumer").Addr)
	c := newCluster(tb, program, n, true)
	one := c.chain(tb)
	c.wantPath(tb, "via third")
	return one, ""
}

// kubeSpanAddresses are in a /64 prefix of the form that Talos uses for KubeSpan: fd, 6 random bytes, 02
// (siderolabs/talos pkg/machinery/resources/network/ula.go).
var kubeSpanAddresses = [2]netip.Prefix{
	netip.MustParsePrefix("fdbe:9c11:2233:4402::a/64"),
	netip.MustParsePrefix("fdbe:9c11:2233:4402::b/64"),
}

func openKubeSpan(tb testing.TB, program string) (*chain, string) {
	n := hosts(tb)
	between := wireguard(tb, "kubespan", [2]*lab.Host{n.Host("edge"), n.Host("consumer")}, kubeSpanAddresses)
	return onKubeSpan(tb, program, n, between)
}

// openTrusted uses a plain Ethernet link in place of KubeSpan. This measures SerialSpan's own overhead when
// encryption is left to the kernel.
func openTrusted(tb testing.TB, program string) (*chain, string) {
	n := hosts(tb)
	n.AddLink(tb, "kubespan", map[string]netip.Prefix{"edge": kubeSpanAddresses[0], "consumer": kubeSpanAddresses[1]})
	return onKubeSpan(tb, program, n, nil)
}

// onKubeSpan starts the agents and waits until the consumer reports a KubeSpan path. If the revision does not
// support KubeSpan on this type of interface, the wait times out and the chain is reported as unavailable.
func onKubeSpan(tb testing.TB, program string, n *lab.Network, between []int) (*chain, string) {
	c := newCluster(tb, program, n, false)
	one := c.chain(tb)

	var path string
	deadline := time.Now().Add(kubeSpanTime)
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for time.Now().Before(deadline) {
		var err error
		if path, err = c.path(tb); err == nil && strings.HasPrefix(path, "kubespan") {
			one.pids = func() []int { return slices.Concat(between, c.pids()) }
			return one, ""
		}
		select {
		case <-tick.C:
		case <-tb.Context().Done():
			tb.Fatal(tb.Context().Err())
		}
	}
	return nil, fmt.Sprintf("not available in this revision: with a link named kubespan the path is %q", path)
}

// kubeSpanTime is how long the agents may take to detect KubeSpan and switch to it.
const kubeSpanTime = 12 * time.Second
