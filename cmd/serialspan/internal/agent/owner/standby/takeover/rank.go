package takeover

import (
	"cmp"

	"github.com/serialspan/serialspan/registry"
)

func dials(h registry.StandbyHost) bool { return h.Role.Dials() }

func canTry(h registry.StandbyHost) bool {
	return h.Role == registry.RoleWaiting || h.Role == registry.RoleReady
}

func termOf(h registry.StandbyHost) uint64 { return h.Term }

// hasGateway reports whether a host says that it has a connection, or had one a moment ago.
func hasGateway(h registry.StandbyHost) bool { return dials(h) && h.Role != registry.RoleTrying }

// compareTurns orders hosts as they try.
func compareTurns(a, b registry.StandbyHost) int {
	return cmp.Or(cmp.Compare(a.Turn, b.Turn), a.Node.Compare(b.Node))
}

// beats reports whether own has to leave the gateway to h, if both dial. The package comment has the order. A host
// that does not trust own wins in any case, since it would never give way.
func beats(h, own registry.StandbyHost) bool {
	switch {
	case !h.Trusts.Has(own.Node):
		return true
	case hasGateway(h) != hasGateway(own):
		return hasGateway(h)
	case !hasGateway(h):
		return compareTurns(h, own) < 0
	}
	return cmp.Or(cmp.Compare(own.Term, h.Term), cmp.Compare(own.Role, h.Role), compareTurns(h, own)) < 0
}

// barredBy returns a host that keeps this one from taking over. Silent hosts count: a restriction does not end with
// its host. The host that had the gateway last takes nothing over, so nobody bars it.
//
// This host must be within the allow of that last host. Of the others only those bar it whose allow is narrower.
// Otherwise two hosts with different lists would bar each other.
func (m *Machine) barredBy() (registry.StandbyHost, bool) {
	own := m.own()
	next := m.above(termOf)
	if m.term >= next {
		return registry.StandbyHost{}, false
	}
	for _, h := range m.hosts {
		isLast := h.Term > 0 && h.Term == next-1
		isWider := !own.IsWithin(h.Standby) && (isLast || h.IsWithin(own.Standby))
		if h.Role != registry.RolePlain && (isWider || !h.Trusts.Has(m.self)) {
			return h, true
		}
	}
	return registry.StandbyHost{}, false
}
