package trust

import (
	"hash/fnv"
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/trust/admission"
	"github.com/serialspan/serialspan/mesh/internal/trust/keyring"
)

// absentMembers passes on the members that gossip no longer mentions, so that a remover can enrol hosts that it has never
// met. They cannot be added to the roll later: a host that gets a removal's key late cannot tell which of its members it
// has admitted after that removal.
type absentMembers struct{ trust *Trust }

// takesPart reports whether this host exchanges absent members. Leaves and ephemeral hosts never rotate.
func (a absentMembers) takesPart() bool { return !a.trust.cfg.Ephemeral && !a.trust.cfg.View().IsLeaf }

// list returns the members that are dormant or only remembered, sorted by NodeID.
func (a absentMembers) list() []identity.NodeID {
	t := a.trust
	t.mu.Lock()
	ids := t.ring.Remembered()
	t.mu.Unlock()

	dormant := slices.DeleteFunc(t.cfg.Members(), func(id identity.NodeID) bool { return !t.cfg.IsDormant(id) })
	ids = append(slices.DeleteFunc(ids, t.cfg.IsMember), dormant...)
	slices.SortFunc(ids, identity.NodeID.Compare)
	return slices.DeleteFunc(slices.Compact(ids), t.IsRemoved)
}

// digest returns the value for admission.Hello.Absent.
func (a absentMembers) digest() uint32 {
	if !a.takesPart() {
		return 0
	}
	return digestOfIDs(a.list())
}

// digestOfIDs returns a hash that is never 0. It is 1 for the empty list, which keeps the usual Hello short.
func digestOfIDs(ids []identity.NodeID) uint32 {
	if len(ids) == 0 {
		return 1
	}
	h := fnv.New32a()
	for _, id := range ids {
		h.Write(id[:])
	}
	return max(2, h.Sum32())
}

// missingFrom returns the absent members to send in response to a Hello. A host with an older secret sends none, because
// it may have missed a drop.
func (a absentMembers) missingFrom(theirs admission.Hello) []identity.NodeID {
	if theirs.Absent == 0 || !a.takesPart() || theirs.Newest() > a.trust.Secret().KeyNumber {
		return nil
	}
	ids := a.list()
	if digestOfIDs(ids) == theirs.Absent {
		return nil
	}
	return ids
}

// add remembers another host's absent members.
func (a absentMembers) add(ids []identity.NodeID) {
	t := a.trust
	ids = slices.DeleteFunc(ids, func(id identity.NodeID) bool { return id == t.self || t.cfg.IsDormant(id) || t.IsRemoved(id) })
	if len(ids) > 0 {
		t.changeKeys(func(ring *keyring.Ring) bool { return ring.RememberAbsent(ids) })
	}
}
