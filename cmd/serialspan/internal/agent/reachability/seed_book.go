package reachability

import (
	"cmp"
	"log/slog"
	"maps"
	"net/netip"
	"slices"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/hostnet"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Seed is an address in cluster.join, and what this host knows about it.
type Seed struct {
	mesh.JoinStatus
	Addrs     []netip.AddrPort // the addresses from the last lookup; empty for a URL
	Member    identity.NodeID  // the member last known at the address; zero if there is none
	IsRemoved bool             // Member was removed from the cluster
	IsLocal   bool             // the address is in one of this host's subnets, or is this host's public address
}

// seedMembers maps a join address to the member last known there.
type seedMembers map[string]identity.NodeID

// SeedBook remembers across restarts which member each join address belongs to. The member list is not enough,
// because it contains neither DNS names nor removed members. It is safe for concurrent use.
type SeedBook struct {
	mesh *mesh.Mesh
	file *state.File[seedMembers]
}

func openSeedBook(m *mesh.Mesh, dir string, log *slog.Logger) *SeedBook {
	const loss = "status may not know which member a join address belongs to"
	return &SeedBook{mesh: m, file: state.Open[seedMembers](dir, "join-addresses.json", loss, log)}
}

// Update returns the current seeds, and stores their members if those have changed.
func (b *SeedBook) Update() []Seed { return b.update(b.mesh.Members()) }

func (b *SeedBook) update(members []mesh.Member) (seeds []Seed) {
	joins := b.mesh.Joins()
	removals := b.mesh.Removals()
	stored := b.file.Get()
	current := seedMembers{}
	for _, j := range joins {
		s := Seed{JoinStatus: j, Addrs: b.mesh.JoinEndpoints(j.Address)}
		s.Member = cmp.Or(memberAt(s, joins, members), stored[j.Address])
		s.IsRemoved = slices.ContainsFunc(removals, func(r mesh.Removal) bool { return r.ID == s.Member && r.Honoured })
		if j.Err != nil { // list the network interfaces only if the seed has failed
			s.IsLocal = isLocal(s, members, hostnet.Addresses())
		}
		if !s.Member.IsZero() {
			current[j.Address] = s.Member
		}
		seeds = append(seeds, s)
	}
	b.file.Set(func(old seedMembers) (seedMembers, bool) { return current, !maps.Equal(old, current) })
	return seeds
}

// isLocal reports whether a seed is at this host's site. Only subnets in which this host has an endpoint
// count, since the subnet of a container bridge may also be in use at another site.
func isLocal(s Seed, members []mesh.Member, subnets []netip.Prefix) bool {
	if host, _ := splitAddress(s.Address); hostnet.IsMDNSName(host) && len(s.Addrs) == 0 {
		return true
	}
	isOwn := func(ip netip.Addr) bool {
		return slices.ContainsFunc(members, func(m mesh.Member) bool {
			return m.Self && slices.ContainsFunc(m.Endpoints, func(own netip.AddrPort) bool { return own.Addr() == ip })
		})
	}
	return slices.ContainsFunc(s.Addrs, func(at netip.AddrPort) bool {
		isInSubnet := slices.ContainsFunc(subnets, func(p netip.Prefix) bool { return p.Contains(at.Addr()) && isOwn(p.Addr()) })
		return isInSubnet || isOwn(at.Addr())
	})
}
