package paths

import "github.com/serialspan/serialspan/mesh/identity"

// SetDead records whether gossip has declared a member dead. This host does not search for a dead
// ephemeral member.
func (p *Paths) SetDead(id identity.NodeID, isDead bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	signed, _ := p.cfg.Roster.Get(id)
	if member := p.core.peers[id]; member != nil {
		member.isDeadEphemeral = isDead && signed.IsEphemeral()
		p.core.setDeparted(id)
	}
}

// setDeparted tells peering whether a member is gone, so that a search for it would be useless. The
// caller holds mu.
func (c *core) setDeparted(id identity.NodeID) {
	member := c.peers[id]
	c.peering.SetDeparted(id, member.isLeaving || member.isDeadEphemeral)
}
