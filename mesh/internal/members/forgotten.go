package members

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/paths"
	"github.com/serialspan/serialspan/mesh/roster"
)

// ForgottenFile is the file in the state directory that stores the records of Members.Forgotten. It has the
// same format as File.
const ForgottenFile = "forgotten"

const (
	maxForgotten = 8
	// rankBonus is the priority that each point of rankOf adds, as if the member had been forgotten that much
	// later. After a long outage, a host forgets all members within minutes and in any order. Without the
	// bonus, the last few would push the hub out of the list.
	rankBonus = 12 * time.Hour
)

// forgotten holds the last records of a few forgotten members, with those most likely to respond first. A
// host cannot tell whether it is cut off or all others are offline, so these addresses may be its only way
// back into the cluster. An entry grants the member no rights.
type forgotten []forgottenMember

type forgottenMember struct {
	roster.Signed
	priority time.Duration
}

// rankOf rates how likely a member is to respond to a handshake from a different site. 0 means that it is not
// worth trying.
func rankOf(r roster.Record) (rank int) {
	hasPublic := slices.ContainsFunc(r.Endpoints, func(e netip.AddrPort) bool { return paths.IsPublic(e.Addr()) })
	// The public address of a member with home relays is usually a closed NAT mapping.
	isOpen := (hasPublic && len(r.HomeRelays) == 0) || r.WebSocket != ""
	if r.Hub {
		rank += 4
	}
	if isOpen {
		rank += 2
	}
	if hasPublic {
		rank++
	}
	if r.Relay {
		rank++
	}
	return rank
}

// add keeps the record of a verified member that is being forgotten, if its addresses are worth trying.
func (f *forgotten) add(now time.Duration, s roster.Signed) {
	record := s.Record()
	rank := rankOf(record)
	if rank == 0 || record.Ephemeral {
		return
	}
	all := slices.DeleteFunc(*f, func(old forgottenMember) bool { return old.ID() == s.ID() })
	all = append(all, forgottenMember{s, now + time.Duration(rank)*rankBonus})
	slices.SortStableFunc(all, func(a, b forgottenMember) int { return cmp.Compare(b.priority, a.priority) })
	*f = all[:min(len(all), maxForgotten)]
}

// Forgotten returns the last records of the forgotten members that are still worth trying, with those most
// likely to respond first.
func (m *Members) Forgotten() (records []roster.Signed) {
	m.withLock(func() {
		m.forgotten = slices.DeleteFunc(m.forgotten, func(f forgottenMember) bool {
			isBack := m.cfg.Paths.Status(f.ID()).Verified
			return isBack || !m.cfg.Admits(f.ID())
		})
		for _, f := range m.forgotten {
			records = append(records, f.Signed)
		}
	})
	return records
}
