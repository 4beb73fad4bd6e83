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

// checkKubeSpan checks this host's KubeSpan, which is the WireGuard mesh of Talos.
func checkKubeSpan(p facts) []Finding {
	k := p.status.KubeSpan
	switch {
	case k != nil && !k.Present:
		return []Finding{{
			What: "KubeSpan", Evidence: k.Detail + "; members are reached without KubeSpan",
			Do: "check \"talosctl get kubespanpeerstatuses\" and \"talosctl get links kubespan\"; " +
				"if the link does not belong to Talos, set mesh.kubespan: off",
		}}
	case k != nil:
		return slices.Concat(checkKubeSpanRights(k), checkKubeSpanRoutes(k), checkKubeSpanPeers(k), checkKubeSpanMembers(p, k))
	case p.host.kubeSpan:
		return []Finding{{
			What:     "KubeSpan",
			Evidence: "this host has a \"kubespan\" interface, which the agent is not using; UDP port 51820 belongs to that interface",
			Do:       "start the agent with mesh.kubespan: auto; keep it on a different port (51821)",
			Hint:     true,
		}}
	}
	i := slices.IndexFunc(p.host.sockets, func(s udpSocket) bool { return s.port == kubeSpanPort })
	if i < 0 {
		return nil
	}
	who := cmp.Or(p.host.sockets[i].holder, "another program is using it, probably a WireGuard tunnel; run doctor as root to see which")
	return []Finding{{
		What:     "UDP port 51820",
		Evidence: who,
		Do:       "nothing; SerialSpan never uses this port, but KubeSpan would be unable to start on this host",
		Hint:     true,
	}}
}

// checkKubeSpanRights reports the permissions that the agent lacks for KubeSpan.
func checkKubeSpanRights(k *client.KubeSpan) []Finding {
	var all []Finding
	if k.Rights == view.AddressOnly {
		all = append(all, Finding{
			What:     "KubeSpan permissions",
			Evidence: cmp.Or(k.Detail, "its peers are not known") + "; so the agent cannot find members through them, and doctor cannot check them",
			Do:       "give the agent NET_ADMIN (hostNetwork, no user namespace), or add a member to cluster.join", Hint: true,
		})
	}
	if k.Bypass != "mark" {
		all = append(all, Finding{
			What:     "KubeSpan bypass",
			Evidence: "the agent is not permitted to mark its packets: if KubeSpan fails, Talos keeps routing traffic for its nodes through it",
			Do:       "give the agent NET_ADMIN or NET_RAW, or run an agent outside KubeSpan as a relay", Hint: true,
		})
	}
	return all
}

// checkKubeSpanRoutes checks the routing rule and the route that Talos creates for the kubespan interface.
func checkKubeSpanRoutes(k *client.KubeSpan) []Finding {
	const do = "nothing for SerialSpan, which uses KubeSpan's own addresses. Other programs' traffic to node addresses bypasses KubeSpan: " +
		"\"talosctl get routingrules\" and \"talosctl get routes\" show why"
	switch {
	case !k.Rule:
		return []Finding{{What: "KubeSpan routing", Evidence: "no rule sends packets marked 0x40/0x60 to table 180", Do: do, Hint: true}}
	case !k.Forced:
		return []Finding{{
			What:     "KubeSpan routing",
			Evidence: "packets marked 0x40/0x60 are not routed to the kubespan link: the route is missing from table 180",
			Do:       do,
			Hint:     true,
		}}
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
				What: what, Evidence: "not seen for 275 s or longer: " + where,
				Do: "check that the node is on; open UDP 51820 to one of the two; if the endpoint is wrong, " +
					"set kubespan filters.endpoints or extraAnnouncedEndpoints in Talos. Until then SerialSpan reaches members there by tunnel or relay",
			})
		}

		if peer.Tunnel != "" {
			all = append(all, Finding{
				What:     what,
				Evidence: fmt.Sprintf("its endpoint %s is reached through the tunnel %s: nested tunnels drop large packets", peer.Endpoint, peer.Tunnel),
				Do:       "exclude that network with kubespan filters.endpoints in Talos (\"!NETWORK\"), or remove the route",
			})
		}

		if peer.Mesh {
			all = append(all, Finding{
				What: what, Evidence: "it claims this mesh's addresses: another program on that node has assigned one of them to a network interface",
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
		if n.Self || n.State != client.NodeAlive || n.Path == "kubespan" {
			continue
		}
		if !n.KubeSpan.IsValid() || !sameKubeSpan(k.Address, n.KubeSpan) {
			continue
		}
		all = append(all, Finding{
			What: "KubeSpan to " + n.Name,
			Evidence: fmt.Sprintf("it is in the same KubeSpan, at %s, but is not responding to full-size probes there; its path is %s",
				n.KubeSpan, cmp.Or(n.Path, "none")),
			Do: fmt.Sprintf("check that kubespan mtu (%d here) is the MTU of the uplink minus 80, "+
				"and that both agents listen on the same port; if KubeSpan has just come back, wait a minute", k.MTU),
			Hint: true,
		})
	}
	return all
}

// sameKubeSpan reports whether two addresses are in one /64.
func sameKubeSpan(a, b netip.Addr) bool { return netip.PrefixFrom(a, 64).Masked().Contains(b) }
