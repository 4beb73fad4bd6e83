package bench

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// chain is a setup under test that connects an application's tty to a device.
type chain struct {
	kind   *chainKind
	name   string // name in the samples: the kind's name, plus @REVISION in comparisons
	app    *os.File
	device *device
	pids   func() []int // returns the PIDs of all processes between app and device
	// network contains the hosts "edge" and "consumer". It is nil if the chain does not use a network.
	network *lab.Network
}

// chainKind describes a type of chain: its name, its title in tables, and how to set it up. If the chain is
// unavailable, open returns a non-empty reason.
type chainKind struct {
	name, title string
	ours        bool // the chain runs the SerialSpan binary under test
	// link is the interface type that the binary is built to accept as WireGuard on an interface named kubespan.
	// If it is empty, only kernel WireGuard is accepted.
	link string
	// part divides the amount of data in the throughput measurements. Zero means the full amount.
	part int
	open func(tb testing.TB, program string) (c *chain, reason string)
}

// Chain names, as used in flags and in the results file.
const (
	chainPTY       = "pty"
	chainInstalled = "installed"
	chainPlain     = "plain"
	chainTLS       = "tls"
	chainWireGuard = "wireguard"
	chainTunnel    = "tunnel"
	chainMaxStale  = "max_stale"
	chainRun       = "run"
	chainRelay     = "relay"
	chainKubeSpan  = "kubespan"
	chainTrusted   = "trusted"
)

// chainKinds lists all chains in the order in which the tables show them.
var chainKinds = []chainKind{
	{name: chainPTY, title: "the PTY alone", open: openPTY},
	{name: chainInstalled, title: "ser2net as installed + socat, plain TCP", open: openInstalled},
	{name: chainPlain, title: "ser2net (chardelay off) + socat, plain TCP", open: openPlain},
	{name: chainTLS, title: "the same with TLS", open: openTLS},
	{name: chainWireGuard, title: "plain TCP through wireguard-go (TUN)", open: openWireGuard},
	{name: chainTunnel, title: "serialspan, own tunnel", ours: true, open: openTunnel},
	{name: chainMaxStale, title: "the same with max_stale", ours: true, open: openMaxStale},
	{name: chainRun, title: "serialspan run, own tunnel", ours: true, open: openRun},
	{name: chainRelay, title: "serialspan, relayed by a third", ours: true, part: 8, open: openRelay},
	{name: chainKubeSpan, title: "serialspan on a KubeSpan of wireguard-go", ours: true, link: "tun", open: openKubeSpan},
	{name: chainTrusted, title: "serialspan on a trusted link, no tunnel", ours: true, link: "veth", open: openTrusted},
}

// chooseChains returns the chains named in a comma-separated list. An empty list selects all chains.
func chooseChains(list string) ([]chainKind, error) {
	if list == "" {
		return chainKinds, nil
	}

	wanted := strings.Split(list, ",")
	var chosen []chainKind
	for _, kind := range chainKinds {
		if i := slices.Index(wanted, kind.name); i >= 0 {
			chosen, wanted = append(chosen, kind), slices.Delete(wanted, i, i+1)
		}
	}

	if len(wanted) > 0 {
		var names []string
		for _, kind := range chainKinds {
			names = append(names, kind.name)
		}
		return nil, fmt.Errorf("choose chains: there is no %q; there are %s", wanted[0], strings.Join(names, ","))
	}
	return chosen, nil
}

func openPTY(tb testing.TB, _ string) (*chain, string) {
	d := newDevice(tb)
	return &chain{device: d, app: lab.OpenTTY(tb, d.Path), pids: func() []int { return nil }}, ""
}

// hosts creates a network in which "edge", "consumer" and any additional hosts are connected by a router.
func hosts(tb testing.TB, more ...string) *lab.Network {
	return lab.NewNetwork(tb, append([]string{"edge", "consumer"}, more...)...)
}

func TestChooseChains(t *testing.T) {
	for list, want := range map[string]string{
		"":           "pty installed plain tls wireguard tunnel max_stale run relay kubespan trusted",
		"tunnel,pty": "pty tunnel",
		"no":         "error",
		"pty,pty":    "error",
	} {
		got := "error"
		if kinds, err := chooseChains(list); err == nil {
			var names []string
			for _, kind := range kinds {
				names = append(names, kind.name)
			}
			got = strings.Join(names, " ")
		}
		if got != want {
			t.Errorf("chooseChains(%q) = %s, want %s", list, got, want)
		}
	}
}
