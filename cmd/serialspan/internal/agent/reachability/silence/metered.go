package silence

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Ask probes metered members meteredBurst times in a row, and then once in meteredEvery. That is enough
// for a person, and bounds what a script costs that runs `status` in a loop.
const (
	meteredBurst = 20
	meteredEvery = 10 * time.Minute
)

// Follow is Ask for a caller that looks again and again. It leaves out the members whose line is paid by
// the byte, and all if this node's is. Gossip, sessions and Confirm tell whether those answer.
func (s *Tracker) Follow(ctx context.Context, beside ...func(context.Context)) {
	s.look(ctx, func() bool { return false }, beside)
}

// IsSpared reports whether the present call of Ask or Follow leaves a member out. It is for their
// functions beside.
func (s *Tracker) IsSpared(id identity.NodeID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.spared[id]
}

// meteredMembers returns the other members that it costs money to reach.
func (s *Tracker) meteredMembers() map[identity.NodeID]bool {
	members, found := s.config.Mesh.Members(), map[identity.NodeID]bool{}
	isSelf := slices.ContainsFunc(members, func(m mesh.Member) bool { return m.Self && m.Metered })
	for _, m := range members {
		if !m.Self && (m.Metered || isSelf) {
			found[m.ID] = true
		}
	}
	return found
}

func (s *Tracker) spare(members map[identity.NodeID]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.spared = members
}

// stillSilent returns the spared members that did not answer when they were last asked and have not
// been heard since, each with the length of its silence.
func (s *Tracker) stillSilent() map[identity.NodeID]time.Duration {
	s.mu.Lock()
	before, spared, since := maps.Clone(s.nodes), s.spared, time.Since(s.found)
	s.mu.Unlock()
	silent := map[identity.NodeID]time.Duration{}
	if len(spared) == 0 {
		return silent
	}
	for _, m := range s.config.Mesh.Members() {
		if spared[m.ID] && before[m.ID] > 0 && m.State == mesh.Alive && (m.Heard < 0 || m.Heard > since) {
			silent[m.ID] = before[m.ID] + since
		}
	}
	return silent
}
