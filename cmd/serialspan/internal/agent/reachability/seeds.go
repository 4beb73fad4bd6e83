package reachability

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	openUDP = "; check that the agent there runs, and that the firewalls on the way let UDP through"
	// noWebSocket follows openUDP.
	noWebSocket = ". UDP may be blocked here, and no member is known to offer a WebSocket: if only HTTPS gets out, set mesh.websocket on a member and write its URL into cluster.join"
)

// Joining is the subject of a node that has met no member, while its join addresses fail.
const Joining problem.Subject = "joining"

// JoinProblems returns the problems of join addresses and of WebSockets. alive are the other members
// that are alive.
func JoinProblems(joins []mesh.JoinStatus, members []mesh.Member, alive []identity.NodeID) (all []problem.Problem) {
	// subject returns what is broken if an address of a member fails. id is zero if that is not known.
	subject := func(id identity.NodeID, hasAnswered bool) problem.Subject {
		switch {
		case len(alive) == 0 && !hasAnswered:
			return Joining
		case !id.IsZero():
			return problem.OfNode(id)
		}
		return ""
	}
	for _, j := range joins {
		if j.Err == nil || slices.Contains(alive, j.Node) { // a seed whose member is alive is not tried again
			continue
		}
		id, text := memberAt(j, joins, members), naming.Printable(j.Err.Error())
		_, isLookup := errors.AsType[*net.DNSError](j.Err)
		p := problem.Parse(problem.JoinFailed, text).OrNext("check cluster.join, and run `serialspan status` on that host").About(subject(id, !j.Node.IsZero()))
		switch isURL := mesh.IsURL(j.Address); {
		case errors.Is(j.Err, mesh.ErrNoAnswer) && !j.Node.IsZero(): // so the secret is right, and nothing blocks the way
			p = problem.New(problem.NodeOffline, "join address "+j.Address, "it does not answer any more; check that its host is on").About(p.Subject)
		case isURL && slices.Contains(alive, id):
			p.Code, p.Subject, p.Cause = problem.NoteWebSocket, "", p.Cause+", but UDP reaches that member"
			if errors.Is(j.Err, mesh.ErrNoAnswer) {
				continue // the WebSocket was not tried to its end
			}
		case isURL && !mesh.IsRefusal(j.Err):
			p.Code = problem.JoinWebSocket
		case errors.Is(j.Err, mesh.ErrNoAnswer) || errors.Is(j.Err, os.ErrPermission):
			if text += openUDP; seemsBlocked(j.Address, joins, members, alive) {
				text += noWebSocket
			}
			p = problem.Parse(problem.JoinNoAnswer, text).About(p.Subject)
		case isLookup && j.Node.IsZero():
			p.Subject = ""
		}
		if j.Node.IsZero() {
			p.Affects = "join address " + j.Address
			isHeard := slices.ContainsFunc(members, func(m mesh.Member) bool { return m.ID == id && m.Heard >= 0 })
			if !id.IsZero() && p.Code == problem.JoinNoAnswer && (isHeard || slices.Contains(alive, id)) {
				p = besideMember(p, id)
			}
		}
		all = append(all, p)
	}
	if !slices.ContainsFunc(all, func(p problem.Problem) bool { return p.Code == problem.JoinNoAnswer }) {
		if m, addr := blockedMember(joins, members, alive); addr.IsValid() {
			all = append(all, problem.New(problem.JoinNoAnswer, "host "+m.Name, "no answer from "+addr.String()+openUDP+noWebSocket).About(subject(m.ID, false)))
		}
	}
	for _, m := range members {
		// If this node reaches others, a member that is not alive is most likely switched off.
		if m.WebSocketErr == nil || len(alive) > 0 && !slices.Contains(alive, m.ID) {
			continue
		}
		if text := naming.Printable(m.WebSocketErr.Error()); !slices.Contains(problem.Texts(all), text) {
			p := problem.Parse(problem.JoinWebSocket, text).About(subject(m.ID, m.Heard >= 0))
			if m.Path != "" && m.Path != "websocket" {
				p = besideMember(p, m.ID)
			}
			all = append(all, p)
		}
	}
	// Of problems with one subject the first is shown, and an answer says more than silence.
	order := []problem.Code{problem.JoinFailed, problem.JoinWebSocket, problem.JoinNoAnswer}
	slices.SortStableFunc(all, func(a, b problem.Problem) int {
		return cmp.Compare(slices.Index(order, a.Code), slices.Index(order, b.Code))
	})
	for i := range all {
		all[i] = all[i].HiddenBy(problem.Membership)
	}
	return all
}

// besideMember returns the problem of a way to a member that has answered on another way. It explains
// neither that member's silence nor the faults of its devices, so it must not hide them.
func besideMember(p problem.Problem, id identity.NodeID) problem.Problem {
	return p.About("").HiddenBy(problem.OfNode(id))
}

// memberAt returns the member to which a join address leads, zero if that is not known.
func memberAt(j mesh.JoinStatus, joins []mesh.JoinStatus, members []mesh.Member) identity.NodeID {
	if !j.Node.IsZero() {
		return j.Node
	}
	host, port := splitAddress(j.Address)
	for _, m := range members {
		isAt := func(at netip.AddrPort) bool { return at.Addr().String() == host && (port == 0 || port == at.Port()) }
		if !m.Self && (m.WebSocket == j.Address || slices.ContainsFunc(m.Endpoints, isAt)) {
			return m.ID
		}
	}
	for _, other := range joins {
		if otherHost, _ := splitAddress(other.Address); port == 0 && otherHost == host && !other.Node.IsZero() {
			return other.Node
		}
	}
	return identity.NodeID{}
}

// splitAddress returns the host of a join address, and its UDP port; 0 for a URL.
func splitAddress(address string) (host string, port uint16) {
	if u, err := url.Parse(address); err == nil && mesh.IsURL(address) {
		return u.Hostname(), 0
	}
	host, port, _ = mesh.SplitAddress(address) // the configuration was checked
	return host, port
}

// seemsBlocked reports whether a silent address may be behind a firewall that blocks UDP, while no
// WebSocket is known. It is not if UDP reaches a member that is as far away.
func seemsBlocked(silent string, joins []mesh.JoinStatus, members []mesh.Member, alive []identity.NodeID) bool {
	if slices.ContainsFunc(joins, func(j mesh.JoinStatus) bool { return mesh.IsURL(j.Address) }) {
		return false
	}
	addr, err := netip.ParseAddrPort(silent)
	isNear := err == nil && !isFar(addr, members)
	return !slices.ContainsFunc(members, func(m mesh.Member) bool {
		at, _ := netip.ParseAddrPort(m.Endpoint)
		return !m.Self && m.WebSocket != "" || slices.Contains(alive, m.ID) && (isNear || isFar(at, members))
	})
}

// blockedMember returns the first member that is far away and has never answered, and its address, if
// UDP seems blocked. A node that knows its members from its state may have no join address to fail.
func blockedMember(joins []mesh.JoinStatus, members []mesh.Member, alive []identity.NodeID) (mesh.Member, netip.AddrPort) {
	for _, m := range members {
		for _, addr := range m.Unanswered {
			if m.Verified || !isFar(addr, members) {
				continue
			}
			if !seemsBlocked(addr.String(), joins, members, alive) {
				return mesh.Member{}, netip.AddrPort{} // the same holds for each far address
			}
			return m, addr
		}
	}
	return mesh.Member{}, netip.AddrPort{}
}

// isFar reports whether an address is public, and in no network of this node. Hosts of one home have
// public IPv6 addresses in one /64, and share their router's IPv4 address.
func isFar(addr netip.AddrPort, members []mesh.Member) bool {
	bits := 32
	if addr.Addr().Is6() {
		bits = 64
	}
	network := netip.PrefixFrom(addr.Addr(), bits)
	return mesh.IsPublic(addr.Addr()) && !slices.ContainsFunc(members, func(m mesh.Member) bool {
		return m.Self && slices.ContainsFunc(m.Endpoints, func(own netip.AddrPort) bool { return network.Contains(own.Addr()) })
	})
}
