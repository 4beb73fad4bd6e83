package doctor

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

// checkPaths finds paths on which small datagrams arrive and large ones get lost.
func checkPaths(p facts) []Finding {
	var all []Finding
	for _, s := range p.paths {
		switch {
		case s.There == 0: // no response at all; checkNodes and ping report that
		case s.There < s.Full:
			all = append(all, sizeLimitFinding(s, "to", s.There, "get there"))
		case s.Back > 0 && s.Back < s.Full:
			all = append(all, sizeLimitFinding(s, "from", s.Back, "come back"))
		}
	}
	return append(all, checkFragments(p)...)
}

// sizeLimitFinding returns the finding for a path that drops datagrams larger than maxSize bytes in one
// direction.
func sizeLimitFinding(s client.PathSize, direction string, maxSize int, arrive string) Finding {
	f := Finding{What: "path " + direction + " " + s.Node, Hint: maxSize >= s.Data, narrowPeer: s.Node}
	lost, lostMeaning := s.Data, "the largest that SerialSpan sends"
	if f.Hint {
		lost, lostMeaning = s.Full, "the largest that a relay sends"
	}
	f.Evidence = fmt.Sprintf("%s: datagrams of up to %d bytes %s, but not those of %d bytes, %s", describePath(s), maxSize, arrive, lost, lostMeaning)

	if s.Headers == 0 {
		f.Do = fmt.Sprintf("run \"serialspan doctor\" on %s and on %s to see which side of the relay drops large packets",
			cmp.Or(client.RelayOf(s.Path), s.Path), s.Node)
		return f
	}

	packet := maxSize + s.Headers
	f.Evidence += fmt.Sprintf("; IP packets of more than %d bytes are silently dropped along the path", packet)

	sender := "here"
	if direction == "from" {
		sender = "on " + s.Node
	}
	f.Do = fmt.Sprintf("allow ICMP in the firewalls along the path (\"fragmentation needed\", \"packet too big\"), or make packets smaller: "+
		"%s set the MTU of the interface or route to the other host to %d", sender, packet)
	if direction == "to" && s.MTU > 0 && s.MTU <= packet { // the kernel already fragments these packets
		f.Do = fmt.Sprintf("allow IP fragments in the firewalls along the path, or use a link with an MTU of at least %d", lost+s.Headers)
	}
	if s.Path == "kubespan" {
		f.Do = fmt.Sprintf("set kubespan mtu in Talos on both nodes to the MTU of the uplink minus 80, at most %d", packet)
	}
	return f
}

// describePath returns the kind of a path, followed by its endpoint if it has one.
func describePath(s client.PathSize) string {
	if s.Endpoint == "" {
		return s.Path
	}
	return s.Path + " " + s.Endpoint
}

// checkFragments finds paths on which our datagrams are sent in fragments. They arrive, but
// a firewall that drops fragments would change that.
func checkFragments(p facts) []Finding {
	type link struct{ mtu, packet int }
	nodes := make(map[link][]string)
	for _, s := range p.paths {
		if packet := s.Full + s.Headers; s.MTU > 0 && packet > s.MTU && s.There == s.Full {
			l := link{s.MTU, packet}
			nodes[l] = append(nodes[l], s.Node)
		}
	}
	var all []Finding
	for l, to := range nodes {
		all = append(all, Finding{
			What: "packet size",
			Evidence: fmt.Sprintf("packets of up to %[2]d bytes to %[1]s are sent in two fragments because the path MTU is %[3]d; they arrive intact",
				output.Few(to), l.packet, l.mtu),
			Do: "nothing, as long as they arrive; a firewall that drops fragments would lose large datagrams", Hint: true,
		})
	}
	slices.SortFunc(all, func(a, b Finding) int { return strings.Compare(a.Evidence, b.Evidence) })
	return all
}

// checkNAT reports the type of NAT that this host is behind. It compares the addresses at which members behind
// other routers see this host (RFC 4787, section 4.1).
func checkNAT(p facts) []Finding {
	var seen []string
	var addrs []netip.AddrPort
	for _, s := range p.paths {
		if s.Translated {
			seen = append(seen, fmt.Sprintf("%s sees it at %s", s.Node, s.Seen))
			addrs = append(addrs, s.Seen)
		}
	}

	const most = 3
	evidence := strings.Join(seen[:min(len(seen), most)], ", ")
	kinds := slices.Clone(addrs)
	slices.SortFunc(kinds, netip.AddrPort.Compare)
	kinds = slices.Compact(kinds)

	switch {
	case len(addrs) == 0:
		return nil
	case len(addrs) == 1:
		return []Finding{{
			What:     "router of this host",
			Evidence: "it uses NAT: " + evidence + "; detecting the NAT type requires a second member behind a different router",
			Do:       "nothing",
			Hint:     true,
		}}
	case len(kinds) == 1:
		return []Finding{{
			What:     "router of this host",
			Evidence: "it uses NAT, with the same mapping for all members (endpoint-independent): " + evidence,
			Do:       "nothing; members can connect through this type of NAT",
			Hint:     true,
		}}
	}
	return []Finding{{
		What: "router of this host", Evidence: "it uses NAT, with a different mapping for each member (symmetric): " + evidence,
		Do: fmt.Sprintf("nothing, if all paths are direct. Members that are also behind symmetric NAT need a relay; "+
			"for direct paths, forward UDP port %s on the router and add it to mesh.advertise", portOf(p.status.Listen)),
		Hint: true,
	}}
}
