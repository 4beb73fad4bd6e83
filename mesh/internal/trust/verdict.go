package trust

import (
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/trust/keyring"
	"github.com/serialspan/serialspan/mesh/internal/trust/removal"
)

// verdict says which hosts are excluded. It follows from the secrets and the removals alone, so members that hold
// the same ones agree. It is never changed.
type verdict struct {
	excluded map[identity.NodeID]exclusion
	// returned lists the hosts whose exclusion has lapsed, and that have proved a newer secret since. It is sorted.
	returned []identity.NodeID
}

// exclusion is the reason why a host is excluded.
type exclusion struct {
	removal removal.Statement
	// isRotated is true if the remover has made a secret since the removal, and the host has made no newer one.
	isRotated bool
	// isInUse is like isRotated, but does not count a secret that is only offered.
	isInUse bool
	// isContested is true if the host may have the secret in use all the same. That comes from a member that has rotated
	// at the same time as the remover, as on the other side of a network split, and so knew nothing of the removal.
	isContested bool
	// hasLapsed is true if the remover was removed in turn. The host is then refused only until it proves a secret
	// that is newer than its removal. An immediate end would let a stolen host back in whenever its remover retires.
	hasLapsed bool
}

// outranks reports whether e keeps a host out more firmly than other.
func (e exclusion) outranks(other exclusion) bool {
	if e.hasLapsed != other.hasLapsed {
		return other.hasLapsed
	}
	if e.isRotated != other.isRotated {
		return e.isRotated
	}
	return e.isInUse && !e.isContested && (!other.isInUse || other.isContested)
}

// effectOf says what the secrets that a remover has made since a removal have achieved. See exclusion for the results.
func effectOf(s removal.Statement, ring *keyring.Ring) (isInUse, isContested bool) {
	keys := ring.Keys()
	for _, key := range keys {
		if key.Statement.Issuer() != s.Issuer() || !key.Statement.NamesOldest() || !key.InUse || key.Secret.KeyNumber <= s.KeyNumber() {
			continue
		}
		isRival := func(k keyring.Key) bool { return k.Secret.KeyNumber == key.Secret.KeyNumber && k.Secret != key.Secret }
		if key.Secret == ring.Current().Secret || !slices.ContainsFunc(keys, isRival) {
			return true, false
		}
		isInUse = true
	}
	return isInUse, isInUse
}

// judge works out the verdict of host self. Removals have no order, so the secrets supply one: the issuer of a newer
// secret overrules the issuer of an older one by removing it. A host that is excluded cannot overrule its remover,
// because the members refuse its secrets.
func judge(self identity.NodeID, ring *keyring.Ring, removals *removal.Set) verdict {
	v := verdict{excluded: map[identity.NodeID]exclusion{}}
	all := removals.All()
	overruled := map[identity.NodeID]bool{}
	for _, s := range all {
		overruled[s.Node()] = overruled[s.Node()] || s.Issuer() == self
	}

	judged := map[identity.NodeID]bool{}
	for _, key := range ring.Keys() {
		issuer := key.Statement.Issuer()
		if !key.Statement.NamesOldest() || judged[issuer] { // any host signs a statement for the secret in its file
			continue
		}
		judged[issuer] = true
		hasLapsed := overruled[issuer]

		for _, s := range all {
			if s.Issuer() != issuer || s.KeyNumber() == 0 {
				continue
			}
			id := s.Node()
			overruled[id] = true
			e := exclusion{removal: s, isRotated: key.Secret.KeyNumber > s.KeyNumber() && !judged[id], hasLapsed: hasLapsed}
			if e.isRotated {
				e.isInUse, e.isContested = effectOf(s, ring)
			}
			proven := ring.MemberUnder(id)
			if id == self {
				proven = ring.Current().Secret.KeyNumber
			}
			held, isHeld := v.excluded[id]
			switch {
			case e.hasLapsed && !e.isRotated && (judged[id] || v.excluded[issuer].isInUse):
				// A stolen host can sign such removals at any time, so they end with its secret. The roll then takes over.
			case e.hasLapsed && proven > s.KeyNumber():
				v.returned = append(v.returned, id)
			case id == self:
			case !isHeld || e.outranks(held):
				v.excluded[id] = e
			}
		}
	}

	v.returned = slices.DeleteFunc(v.returned, func(id identity.NodeID) bool { _, isExcluded := v.excluded[id]; return isExcluded })
	slices.SortFunc(v.returned, identity.NodeID.Compare)
	v.returned = slices.Compact(v.returned)
	return v
}
