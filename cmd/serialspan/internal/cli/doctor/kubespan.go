package doctor

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

// checkKubeSpan looks at the KubeSpan of this machine.
func checkKubeSpan(p facts) []Finding {
	k := p.status.KubeSpan
	switch {
	case k != nil && !k.Present:
		return []Finding{{
			What: "KubeSpan", Evidence: k.Detail + "; members are reached without KubeSpan",
			Do: "look at \"talosctl get kubespanpeerstatuses\" and \"talosctl get links kubespan\"; if the link does not belong to Talos, set mesh.kubespan: off",
		}}
	case k != nil:
		return slices.Concat(checkKubeSpanRights(k), checkKubeSpanRoutes(k), checkKubeSpanPeers(k), checkKubeSpanMembers(p, k))
	case p.machine.kubeSpan:
		return []Finding{{What: "KubeSpan", Evidence: "this host has an interface \"kubespan\", which the agent does not use; UDP port 51820 belongs to it", Do: "start the agent, with mesh.kubespan: auto; keep it on another port (51821)", Hint: true}}
	}
	i := slices.IndexFunc(p.machine.sockets, func(s udpSocket) bool { return s.port == kubeSpanPort })
	if i < 0 {
		return nil
	}
	who := cmp.Or(p.machine.sockets[i].holder, "another program uses it, usually a WireGuard tunnel; run doctor as root to see which")
	return []Finding{{What: "UDP port 51820", Evidence: who, Do: "nothing; SerialSpan never uses this port. But KubeSpan could not start on this host", Hint: true}}
}

// checkKubeSpanRights reports which rights the agent lacks.
func checkKubeSpanRights(k *client.KubeSpan) []Finding {
	var all []Finding
	if k.Rights == view.AddressOnly {
		all = append(all, Finding{
			What: "rights for KubeSpan", Evidence: cmp.Or(k.Detail, "its peers are not known") + "; so the agent cannot find members through them, and doctor cannot check them",
			Do: "give the agent NET_ADMIN (hostNetwork, no user namespace), or name one member in cluster.join", Hint: true,
		})
	}
	if k.Bypass != "mark" {
		all = append(all, Finding{
			What: "rights past KubeSpan", Evidence: "the agent may not mark its packets: if KubeSpan fails, Talos still sends packets for its nodes into it",
			Do: "give the agent NET_ADMIN or NET_RAW, or run an agent on a host outside the KubeSpan as relay", Hint: true,
		})
	}
	return all
}

// checkKubeSpanRoutes checks the rule and the route that Talos makes for the link.
func checkKubeSpanRoutes(k *client.KubeSpan) []Finding {
	const do = "nothing for SerialSpan, which uses KubeSpan's own addresses. Traffic of other programs to node addresses doesn't go through KubeSpan: \"talosctl get routingrules\" and \"talosctl get routes\" show why"
	switch {
	case !k.Rule:
		return []Finding{{What: "KubeSpan routing", Evidence: "no rule sends packets marked 0x40/0x60 to table 180", Do: do, Hint: true}}
	case !k.Forced:
		return []Finding{{What: "KubeSpan routing", Evidence: "the rule for packets marked 0x40/0x60 does not lead into link kubespan: table 180 lacks its route", Do: do, Hint: true}}
	}
	return nil
}

// checkKubeSpanPeers checks the other nodes of the KubeSpan.
func checkKubeSpanPeers(k *client.KubeSpan) []Finding {
	var all []Finding
	for _, peer := range k.Peers {
		what := "KubeSpan peer " + cmp.Or(peer.Node, peer.Address.String())
		where := "no endpoint is known"
		if peer.Endpoint != "" {
			where = fmt.Sprintf("endpoint %s (%s), %s received, %s sent", peer.Endpoint, peer.Class, output.Size(peer.Received), output.Size(peer.Sent))
		}
		if peer.State == "silent" {
			all = append(all, Finding{
				What: what, Evidence: "not heard for 275 s or longer: " + where,
				Do: "check that the node is on; open UDP 51820 to one of the two; if the endpoint is wrong, set kubespan filters.endpoints or extraAnnouncedEndpoints in Talos. Until then SerialSpan reaches members there by tunnel or relay",
			})
		}
		if peer.Tunnel != "" {
			all = append(all, Finding{
				What: what, Evidence: fmt.Sprintf("its endpoint %s is reached through the tunnel %s: a tunnel in a tunnel, which loses large packets", peer.Endpoint, peer.Tunnel),
				Do: "exclude that network with kubespan filters.endpoints in Talos (\"!NETWORK\"), or remove the route",
			})
		}
		if peer.Mesh {
			all = append(all, Finding{
				What: what, Evidence: "it claims this mesh's addresses: another program there has put one of them on a network interface",
				Do: "remove the address there, or list it in kubespan filters.excludeAdvertisedNetworks in Talos",
			})
		}
	}
	return all
}

// checkKubeSpanMembers finds members that are in the same KubeSpan, but not reached through
// it.
func checkKubeSpanMembers(p facts, k *client.KubeSpan) []Finding {
	var all []Finding
	for _, n := range p.nodes {
		if n.Self || n.State != client.NodeAlive || n.Path == "kubespan" || !n.KubeSpan.IsValid() || !sameKubeSpan(k.Address, n.KubeSpan) {
			continue
		}
		all = append(all, Finding{
			What: "KubeSpan to " + n.Name, Evidence: fmt.Sprintf("it is in the same KubeSpan, at %s, but does not answer probes of full size there; its path is %s", n.KubeSpan, cmp.Or(n.Path, "none")),
			Do: fmt.Sprintf("check that kubespan mtu (%d here) is the MTU of the uplink minus 80, and that both agents listen on the same port; if KubeSpan has just come back, wait a minute", k.MTU), Hint: true,
		})
	}
	return all
}

// sameKubeSpan reports whether two addresses are in one /64.
func sameKubeSpan(a, b netip.Addr) bool { return netip.PrefixFrom(a, 64).Masked().Contains(b) }
