package registry

import (
	"cmp"
	"slices"
	"strings"
)

// compareHosts orders the entries of one gateway, the preferred entry first. It prefers a host that is
// alive, then a host that has the gateway, then the higher term, then the smaller NodeID.
func compareHosts(a, b Status) int {
	rank := func(s Status) int {
		switch {
		case s.Device.State != StateAway:
			return 0
		case s.OwnerAlive:
			return 1
		}
		return 2
	}
	return cmp.Or(rank(a)-rank(b), cmp.Compare(b.Standby.Term, a.Standby.Term), a.Owner.Compare(b.Owner))
}

// withoutTakenOver removes each entry whose gateway was taken over by a host that the entry's owner
// trusts. A dead host cannot withdraw its entry itself.
func withoutTakenOver(all []Status) []Status {
	type gateway struct{ name, address string }
	first := map[gateway]Status{}
	for _, s := range all {
		if s.Standby == nil {
			continue
		}
		g := gateway{s.Standby.Name, s.Standby.Address}
		if best, ok := first[g]; !ok || compareHosts(s, best) < 0 {
			first[g] = s
		}
	}
	return slices.DeleteFunc(all, func(s Status) bool {
		if s.Standby == nil {
			return false
		}
		best := first[gateway{s.Standby.Name, s.Standby.Address}]
		return best.Owner != s.Owner && s.Standby.Trusts.Has(best.Owner)
	})
}

// followTakeover returns the candidates for a gateway with standby that this host has opened before:
// the known host, and the hosts that it trusts. The known host comes first, unless it has lost the
// gateway. ok is false if none of these hosts has an entry for the gateway.
func (r *Registry) followTakeover(query string, matches []Status, opened Opened) (places []Status, ok bool, err error) {
	address, trusts := r.trusts(opened)
	if trusts == nil {
		return nil, false, nil
	}

	hosts := slices.DeleteFunc(slices.Clone(matches), func(s Status) bool {
		isSameGateway := s.Standby != nil && s.Standby.Name == opened.Name && s.Standby.Address == address
		isTrusted := s.Owner == opened.Owner || trusts.Has(s.Owner)
		return !isSameGateway || !isTrusted
	})
	if len(hosts) == 0 {
		return nil, false, nil
	}

	slices.SortFunc(hosts, compareHosts)
	for _, s := range hosts {
		switch {
		case s.unplugged:
		case s.Owner == opened.Owner:
			places = slices.Insert(places, 0, s)
		case len(places) < maxPlaces:
			places = append(places, s)
		}
	}
	if len(places) == 0 || (hosts[0].unplugged && hosts[0].OwnerAlive) { // a host that is alive can report the cause
		return nil, true, r.awayError(query, hosts[0])
	}
	return places, true, nil
}

// IsUnpublished reports whether s represents a host that has a gateway in its rules, but publishes no
// entry for it. Only an AwayError has such a Status. Its Device has only a name, an address and a
// Detail.
func (s Status) IsUnpublished() bool { return s.Standby != nil && s.Version == Version{} }

// standbyError returns the error for a query that matches no entry, if a matching host is on standby
// for a gateway with that name. Otherwise it returns nil.
func (r *Registry) standbyError(query string) error {
	name, node, at := strings.Cut(strings.TrimSpace(query), "@")
	hosts := slices.DeleteFunc(r.standbyHosts(name), func(h StandbyHost) bool { return h.Role == RolePlain })
	detail := "no host has connected to the gateway yet; wait a few seconds, or run `serialspan status` there"
	if at {
		nodes := r.nodesNamed(node)
		hosts = slices.DeleteFunc(hosts, func(h StandbyHost) bool { return !slices.Contains(nodes, h.Node) })
		detail = "it is on standby for the gateway; to follow whichever host is connected, open " + name + " without @NODE"
	}
	if len(hosts) == 0 {
		return nil
	}
	h := hosts[max(0, slices.IndexFunc(hosts, func(h StandbyHost) bool { return h.IsAlive }))]
	return &AwayError{Query: query, Device: Status{
		Device: Device{Name: name, State: StateAway, Hardware: Hardware{Path: h.Address}, Detail: detail},
		Owner:  h.Node, OwnerName: h.NodeName, OwnerAlive: h.IsAlive, Standby: &h.Standby, unplugged: true,
	}}
}
