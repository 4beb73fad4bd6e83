package mesh

import (
	"context"
	"net"
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/gossip"
	"github.com/serialspan/serialspan/mesh/internal/plane"
	"github.com/serialspan/serialspan/mesh/roster"
)

// Hear handles a record as if another member had forwarded it.
func (m *Mesh) Hear(s roster.Signed) { m.members.HandleRecord(s) }

// HearAlive is like Hear, and also marks the member as alive in gossip.
func (m *Mesh) HearAlive(s roster.Signed) {
	m.Hear(s)
	m.members.HandleLiveness([]gossip.Member{{ID: s.ID(), State: gossip.Alive}})
}

// Contact sends a dummy gossip packet to a member.
func (m *Mesh) Contact(id identity.NodeID) error {
	_, err := m.paths.Gossip().WriteTo([]byte{0}, plane.Addr{ID: id})
	return err
}

// RecordOf returns the newest record of a member.
func (m *Mesh) RecordOf(id identity.NodeID) roster.Signed {
	s, _ := m.roster.Get(id)
	return s
}

// HasQUICPeer reports whether quicnet holds any state for a member.
func (m *Mesh) HasQUICPeer(id identity.NodeID) bool { return m.quic.HasPeer(id) }

// RemoveIdlePeers removes the WireGuard peers without a session at once.
func (m *Mesh) RemoveIdlePeers() { m.paths.RemoveIdle(0) }

// Misunderstand switches gossip to an encryption key that no other member has.
func (m *Mesh) Misunderstand() error { return m.gossip.SetKeys([][32]byte{{1}}) }

// DeadInGossip reports whether gossip considers a member dead.
func (m *Mesh) DeadInGossip(id identity.NodeID) bool {
	return !slices.Contains(m.members.Alive(), id)
}

// DialUnchecked is like Dial, but does not check whether the member has been removed.
func (m *Mesh) DialUnchecked(ctx context.Context, id identity.NodeID, protocol string) (net.Conn, error) {
	return m.quic.Dial(ctx, id, protocol)
}

// SeeNewKey simulates a member's restart by giving paths a different WireGuard key for it, and then restoring the
// real key.
func (m *Mesh) SeeNewKey(id identity.NodeID) {
	record := m.RecordOf(id).Record()
	restarted := record
	restarted.WireGuard[1]++
	m.paths.Follow(id, restarted)
	m.paths.Follow(id, record)
}
