package doctor

import (
	"net/netip"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
)

// healthyKubeSpan returns a healthy KubeSpan status with two peers, one of which is a cluster member.
func healthyKubeSpan() *client.KubeSpan {
	return &client.KubeSpan{
		Present: true, Address: netip.MustParseAddr("fd7f:175a:b97c:5602::1"), Link: 7, MTU: 1420, Rights: "NET_ADMIN", Bypass: "mark", Rule: true, Forced: true,
		Peers: []client.KubeSpanPeer{
			{Address: netip.MustParseAddr("fd7f:175a:b97c:5602::2"), Node: "garage", Endpoint: "192.0.2.2:51820", Class: "public", State: "alive", Received: 10, Sent: 20},
			{Address: netip.MustParseAddr("fd7f:175a:b97c:5602::3"), Endpoint: "10.0.0.3:51820", Class: "private", State: "alive", Received: 10, Sent: 20},
		},
	}
}

func TestDiagnoseKubeSpan(t *testing.T) {
	ula := netip.MustParseAddr("fd7f:175a:b97c:5602::2")
	for name, test := range map[string]struct {
		sick func(*facts, *client.KubeSpan)
		want []string // as in TestDiagnose
	}{
		"well": {func(p *facts, _ *client.KubeSpan) { p.nodes[0].Path, p.nodes[0].KubeSpan = "kubespan", ula }, nil},
		"not present": {func(_ *facts, k *client.KubeSpan) { k.Present, k.Detail = false, "link kubespan is hardware" }, []string{
			"KubeSpan | link kubespan is hardware; members are reached without KubeSpan | talosctl get kubespanpeerstatuses"}},
		"no rights": {func(_ *facts, k *client.KubeSpan) {
			k.Rights, k.Bypass, k.Peers, k.Detail = "address only", "relay", nil, "peers of kubespan not read"
		}, []string{"?KubeSpan permissions | peers of kubespan not read | NET_ADMIN", "?KubeSpan bypass | not permitted to mark | relay"}},
		"no rule":  {func(_ *facts, k *client.KubeSpan) { k.Rule, k.Forced = false, false }, []string{`?KubeSpan routing | no rule | "talosctl get routingrules"`}},
		"no route": {func(_ *facts, k *client.KubeSpan) { k.Forced = false }, []string{`?KubeSpan routing | missing from table 180 | "talosctl get routes"`}},
		"silent peers": {func(_ *facts, k *client.KubeSpan) {
			k.Peers[0].State, k.Peers[1].State, k.Peers[1].Endpoint = "silent", "silent", ""
		}, []string{
			"KubeSpan peer garage | endpoint 192.0.2.2:51820 (public), 10 B received, 20 B sent | filters.endpoints",
			"KubeSpan peer fd7f:175a:b97c:5602::3 | no endpoint is known | UDP 51820"}},
		"tunnel in a tunnel": {func(_ *facts, k *client.KubeSpan) { k.Peers[0].Tunnel = "vpn" }, []string{"KubeSpan peer garage | through the tunnel vpn | filters.endpoints"}},
		"mesh addresses":     {func(_ *facts, k *client.KubeSpan) { k.Peers[1].Mesh = true }, []string{"KubeSpan peer fd7f:175a:b97c:5602::3 | claims this mesh's | excludeAdvertisedNetworks"}},
		"a member beside it": {func(p *facts, _ *client.KubeSpan) { p.nodes[0].KubeSpan = ula }, []string{"?KubeSpan to garage | its path is direct | 1420"}},
		"another KubeSpan":   {func(p *facts, _ *client.KubeSpan) { p.nodes[0].KubeSpan = netip.MustParseAddr("fd00::2:0:0:0:2") }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			p, k := healthy(), healthyKubeSpan()
			p.status.KubeSpan, p.host.kubeSpan = k, true
			test.sick(&p, k)
			wantFindings(t, diagnose(p), test.want)
		})
	}
}
