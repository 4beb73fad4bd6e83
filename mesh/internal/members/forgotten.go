package members

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/paths"
	"github.com/serialspan/serialspan/mesh/roster"
)

// ForgottenFile has the records of Members.Forgotten in the state directory, in the format of File.
const ForgottenFile = "forgotten"

const (
	maxForgotten = 8
	// An outage makes a host forget all members within minutes, in any order. So that the last few do not
	// displace the hub, each point of rankOf counts like being forgotten rankWorth later.
	rankBonus = 12 * time.Hour
)

// forgotten has the last records of a few forgotten members, the most promising first. A host cannot tell
// its own outage from that of everybody else, so these addresses may be its only way back into the cluster.
// They grant no rights.
type forgotten []forgottenMember

type forgottenMember struct {
	roster.Signed
	priority time.Duration
}

// rankOf rates how likely a member is to answer a handshake from another site; 0: not at all.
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

// add keeps the record of a verified member that is forgotten now, if it is worth trying.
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

// Forgotten returns the last records of the forgotten members that are still worth trying, the most
// promising first.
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
