package agent

import (
	"context"
	"errors"
	"slices"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability/silence"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// contactProblems says why this node does not find other members.
func (a *Agent) contactProblems(s mesh.Status) []problem.Problem {
	peers := *a.peers.Load()
	all := silence.JoinProblems(a.mesh.Joins(), a.mesh.Members(), peers)
	if s.BeaconErr != nil && len(peers) == 0 && len(a.settings.Current().Cluster.Join) == 0 {
		all = append(all, problem.Newf(problem.JoinNoLAN, "local network", "other hosts are not found on it: %v; write the address of one into cluster.join, or set mesh.lan to false", s.BeaconErr))
	}
	return all
}

// AskNodes implements control.Agent.
func (a *Agent) AskNodes(ctx context.Context) { a.silent.Ask(ctx, a.checkNarrow, a.askDead) }

// FollowNodes implements control.Agent.
func (a *Agent) FollowNodes(ctx context.Context) { a.silent.Follow(ctx, a.checkNarrow, a.askDead) }

func (a *Agent) checkNarrow(ctx context.Context) { a.narrow.Check(ctx, a.silent.IsSpared) }

// askDead asks the dead members that a problem names: seeds, and owners of devices.
// Otherwise the mesh tries them only twice a minute, and the problem would outlast its cause.
// askDead returns when those that answer count as alive, when ctx is done, or after silence.Timeout.
func (a *Agent) askDead(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, silence.Timeout)
	defer cancel()
	named := map[identity.NodeID]bool{}
	for _, j := range a.mesh.Joins() {
		named[j.Node] = named[j.Node] || j.Err != nil
	}
	why, _ := a.wanted.LookForMissing()
	for _, err := range why {
		if away, ok := errors.AsType[*registry.AwayError](err); ok {
			named[away.Device.Owner] = true
		}
	}
	for _, d := range a.registry.Devices() {
		named[d.Owner] = true
	}
	var dead []identity.NodeID
	for _, m := range a.mesh.Members() {
		if named[m.ID] && m.State == mesh.Dead && !a.silent.IsSpared(m.ID) && len(dead) < silence.MostAsked {
			dead = append(dead, m.ID)
		}
	}
	if len(dead) == 0 {
		return
	}
	changes, stop := a.registry.Watch()
	defer stop()
	a.mesh.Ask(ctx, dead)
	for slices.ContainsFunc(dead, func(id identity.NodeID) bool { return !slices.Contains(*a.peers.Load(), id) }) {
		select {
		case <-changes:
		case <-ctx.Done():
			return
		}
	}
}
