package mesh

import "github.com/serialspan/serialspan/mesh/identity"

// Forgotten returns up to eight members that were gone for Config.ForgetAfter, and whose addresses this node
// still tries now and then. They are not among Members. Only ID, Name and State (Left or Dead) are set.
func (m *Mesh) Forgotten() (all []Member) {
	for _, s := range m.members.Forgotten() {
		record := s.Record()
		member := Member{ID: s.ID(), Name: record.Name, State: Dead}
		if record.Leaving {
			member.State = Left
		}
		all = append(all, member)
	}
	return all
}

// NameOf returns a node's name for people, or its short NodeID. Unlike Members, it still knows an ephemeral
// member for some minutes after it has gone.
func (m *Mesh) NameOf(id identity.NodeID) string { return m.roster.NameOf(id) }
