package reachability

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/faults"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/hostnet"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	openUDP    = "check that the agent there is running, and that firewalls along the path let UDP through"
	orEditJoin = ", or correct cluster.join"
	dropJoin   = "delete it from cluster.join, or replace it with a member's current address"
	// noWebSocket is appended to openUDP.
	noWebSocket = ". UDP may be blocked here, and no member is known to offer a WebSocket: " +
		"if only HTTPS gets out, set mesh.websocket on a member and add its URL to cluster.join"
)

// AdviceForApp rewords advice on a join address for the Home Assistant app. The address may come from its invitation. It
// is then in no option, and gives way to cluster.join.
func AdviceForApp(next string) string {
	return strings.NewReplacer(
		dropJoin, "set cluster.join to a member's current address, without this one",
		orEditJoin, ", or set cluster.join to its current address",
	).Replace(next)
}

// Joining is the subject of the problems of a host that has met no member because its join addresses fail.
const Joining problem.Subject = "joining"

// JoinProblems returns the problems with join addresses and WebSockets. The slice alive lists the other members
// that are alive.
func JoinProblems(seeds []Seed, members []mesh.Member, alive []identity.NodeID) (all []problem.Problem) {
	for _, s := range seeds {
		if s.Err != nil && !slices.Contains(alive, s.Node) { // a seed whose member is alive is not tried again
			all = append(all, seedProblems(s, seeds, members, alive)...)
		}
	}

	if !slices.ContainsFunc(all, func(p problem.Problem) bool { return p.Code == problem.JoinNoAnswer }) {
		if m, addr := blockedMember(seeds, members, alive); addr.IsValid() {
			all = append(all, problem.Problem{
				Code:   problem.JoinNoAnswer,
				Object: "host " + m.Name,
				Cause:  "no response from " + addr.String(),
				Next:   openUDP + noWebSocket,
			}.About(joinSubject(m.ID, false, alive)))
		}
	}

	for _, m := range members {
		// If this host reaches others, a member that is not alive is most likely switched off.
		isProbablyOff := len(alive) > 0 && !slices.Contains(alive, m.ID)
		if m.WebSocketErr == nil || isProbablyOff {
			continue
		}
		p := faults.Printable(faults.Of(problem.JoinWebSocket, m.WebSocketErr))
		if !slices.Contains(problem.Texts(all), p.String()) { // a seed may have the same URL
			p = p.About(joinSubject(m.ID, m.Heard >= 0, alive))
			if m.Path != "" && m.Path != "websocket" {
				p = asSecondaryPath(p, m.ID)
			}
			all = append(all, p)
		}
	}

	// Only the first problem of each subject is shown. Put errors first, because they say more than a missing
	// response.
	order := []problem.Code{problem.JoinFailed, problem.JoinWebSocket, problem.JoinNoAnswer}
	slices.SortStableFunc(all, func(a, b problem.Problem) int {
		return cmp.Compare(slices.Index(order, a.Code), slices.Index(order, b.Code))
	})

	for i := range all {
		all[i] = all[i].HiddenBy(problem.Membership)
	}
	return all
}

// joinSubject returns the subject of the problem for a failing address of the member id. id is zero if the
// member is unknown.
func joinSubject(id identity.NodeID, hasResponded bool, alive []identity.NodeID) problem.Subject {
	switch {
	case len(alive) == 0 && !hasResponded:
		return Joining
	case !id.IsZero():
		return problem.OfNode(id)
	}
	return ""
}

// seedProblems returns the problems of a failing seed. It distinguishes an outdated address, a member that is
// down, and a real fault.
func seedProblems(s Seed, seeds []Seed, members []mesh.Member, alive []identity.NodeID) []problem.Problem {
	object := "join address " + s.Address
	outdated := func(code problem.Code, cause string) []problem.Problem {
		return []problem.Problem{{
			Code:   code,
			Object: object,
			Cause:  cause,
			Next:   dropJoin,
		}}
	}
	const removed = "it belonged to a member that was removed"

	isOnline := len(alive) > 0
	isUnreached := !mesh.IsURL(s.Address) && !mesh.IsRefusal(s.Err)
	isDown := !slices.Contains(alive, s.Member) && slices.ContainsFunc(members, func(m mesh.Member) bool { return !m.Self && m.ID == s.Member })
	switch {
	case s.IsRemoved && isOnline:
		return outdated(problem.NoteJoinAddress, removed)
	case s.IsRemoved && s.isSilent():
		return outdated(problem.JoinNoAnswer, removed)
	case isUnreached && isDown:
		// Silence.Problems turns this symptom into a problem about the member itself.
		offline := problem.Problem{
			Code:   problem.NodeOffline,
			Object: object,
			Cause:  "it is not responding",
			Next:   "check that its host is on" + orEditJoin,
		}.About(problem.OfNode(s.Member))
		if s.isSilent() {
			return []problem.Problem{offline}
		}
		return append(seedFault(s, seeds, members, alive), offline)
	case isUnreached && isOnline && s.IsLocal:
		return outdated(problem.NoteJoinAddress, "it is not responding, but other members are online")
	}
	return seedFault(s, seeds, members, alive)
}

// isSilent reports whether the seed's error is the one that a switched-off host would cause. That includes a
// failed mDNS lookup, because such a host does not respond to mDNS queries either.
func (s Seed) isSilent() bool {
	host, _ := splitAddress(s.Address)
	_, isLookup := errors.AsType[*net.DNSError](s.Err)
	return errors.Is(s.Err, mesh.ErrNoAnswer) || (isLookup && hostnet.IsMDNSName(host))
}

// seedFault converts a seed's error to a problem. It may return none.
func seedFault(s Seed, seeds []Seed, members []mesh.Member, alive []identity.NodeID) []problem.Problem {
	id := s.Member
	_, isLookup := errors.AsType[*net.DNSError](s.Err)
	p := faults.Printable(faults.Of(problem.JoinFailed, s.Err)).About(joinSubject(id, !s.Node.IsZero(), alive))
	p = p.OrNext("check cluster.join, and run `serialspan status` on that host")

	switch isURL := mesh.IsURL(s.Address); {
	case errors.Is(s.Err, mesh.ErrNoAnswer) && !s.Node.IsZero(): // the seed has responded before, so the secret is right and no firewall blocks it
		p = problem.Problem{
			Code:   problem.NodeOffline,
			Object: "join address " + s.Address,
			Cause:  "it has stopped responding",
			Next:   "check that its host is on" + orEditJoin,
		}.About(p.Subject)
	case isURL && slices.Contains(alive, id):
		p.Code = problem.NoteWebSocket
		p.Subject = ""
		p.Cause += ", but UDP reaches that member"
		if errors.Is(s.Err, mesh.ErrNoAnswer) {
			return nil // the WebSocket attempt did not run to completion
		}
	case isURL && !mesh.IsRefusal(s.Err):
		p.Code = problem.JoinWebSocket
	case errors.Is(s.Err, mesh.ErrNoAnswer) || errors.Is(s.Err, os.ErrPermission):
		p.Code = problem.JoinNoAnswer
		p.Next = openUDP + orEditJoin
		isDistant := !s.IsLocal && slices.ContainsFunc(s.Addrs, func(at netip.AddrPort) bool { return isFar(at, members) })
		if isDistant && seemsBlocked(seeds, members, alive) {
			p.Next += noWebSocket
		}
	case isLookup && s.Node.IsZero():
		p.Subject = ""
	}

	if s.Node.IsZero() {
		p.Affects = "join address " + s.Address
		isHeard := slices.ContainsFunc(members, func(m mesh.Member) bool { return m.ID == id && m.Heard >= 0 })
		if slices.Contains(alive, id) || (isHeard && p.Code == problem.JoinNoAnswer) {
			p = asSecondaryPath(p, id)
		}
	}
	return []problem.Problem{p}
}

// asSecondaryPath adjusts the problem of a failing address whose member has responded on a different path. Such
// a problem explains neither the member's silence nor the faults of its devices, so it must not hide them.
func asSecondaryPath(p problem.Problem, id identity.NodeID) problem.Problem {
	return p.About("").HiddenBy(problem.OfNode(id))
}

// memberAt returns the member at a join address, or zero if that is unknown.
func memberAt(j Seed, joins []mesh.JoinStatus, members []mesh.Member) identity.NodeID {
	if !j.Node.IsZero() {
		return j.Node
	}
	host, port := splitAddress(j.Address)
	for _, m := range members {
		isAt := func(at netip.AddrPort) bool {
			return slices.Contains(j.Addrs, at) || (port == 0 && at.Addr().String() == host)
		}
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

// splitAddress returns the host and the UDP port of a join address. The port is 0 for a URL.
func splitAddress(address string) (host string, port uint16) {
	if u, err := url.Parse(address); err == nil && mesh.IsURL(address) {
		return u.Hostname(), 0
	}
	host, port, _ = mesh.SplitAddress(address) // the configuration has already been validated
	return host, port
}

// seemsBlocked reports whether a firewall may be blocking UDP to distant addresses while no WebSocket is known.
// It returns false if UDP reaches any distant member.
func seemsBlocked(seeds []Seed, members []mesh.Member, alive []identity.NodeID) bool {
	if slices.ContainsFunc(seeds, func(s Seed) bool { return mesh.IsURL(s.Address) }) {
		return false
	}
	return !slices.ContainsFunc(members, func(m mesh.Member) bool {
		at, _ := netip.ParseAddrPort(m.Endpoint)
		offersWebSocket := !m.Self && m.WebSocket != ""
		return offersWebSocket || (slices.Contains(alive, m.ID) && isFar(at, members))
	})
}

// blockedMember returns the first distant member that has never responded, and its address, if UDP seems to be
// blocked. This covers a host that knows its members from its state directory, and has no join address that
// could fail.
func blockedMember(seeds []Seed, members []mesh.Member, alive []identity.NodeID) (mesh.Member, netip.AddrPort) {
	for _, m := range members {
		for _, addr := range m.Unanswered {
			if m.Verified || m.Distant || !isFar(addr, members) {
				continue
			}
			if !seemsBlocked(seeds, members, alive) {
				return mesh.Member{}, netip.AddrPort{} // the same holds for each far address
			}
			return m, addr
		}
	}
	return mesh.Member{}, netip.AddrPort{}
}

// isFar reports whether an address is public and outside this host's networks. A public address alone is not
// enough: hosts at one site have public IPv6 addresses in the same /64, and share their router's IPv4 address.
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
