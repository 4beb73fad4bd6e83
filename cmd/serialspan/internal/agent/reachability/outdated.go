package reachability

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// OutdatedMembers tracks the members that run the release before 0.1.0. Such a member can join the cluster, but
// its registry messages have a different format, so no devices are shared with it. Its version is a commit hash
// or "dev", which does not reveal its age. The agent therefore tests it with a request.
//
// It is safe for concurrent use.
type OutdatedMembers struct {
	cluster *cluster.Cluster
	wake    chan struct{} // capacity 1: the members have changed

	mu     sync.Mutex
	epochs map[identity.NodeID]uint64 // the epoch of each member's outdated process
}

func newOutdatedMembers(c *cluster.Cluster) *OutdatedMembers {
	return &OutdatedMembers{cluster: c, wake: make(chan struct{}, 1), epochs: map[identity.NodeID]uint64{}}
}

// ask sends a request that every release since 0.1.0 understands. It requests a report on a device that cannot
// exist, so that the response is short. For an outdated member the error is mesh.ErrUnknownProtocol.
func (o *OutdatedMembers) ask(ctx context.Context, member identity.NodeID) error {
	ctx, cancel := o.cluster.WithTimeoutFor(ctx, member, cluster.RequestTimeout)
	defer cancel()
	return o.cluster.Ask(ctx, member, cluster.ReportProtocol, map[string]string{"device": "@"}, new([]client.DeviceReport))
}

// outdatedRetryPause is the pause before members that did not respond are asked again.
const outdatedRetryPause = 5 * time.Second

// MembersChanged makes Run check the members again. It does not block.
func (o *OutdatedMembers) MembersChanged() {
	chans.Signal(o.wake)
}

// Has reports whether a member's current process is outdated.
func (o *OutdatedMembers) Has(m mesh.Member) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	epoch, ok := o.epochs[m.ID]
	return ok && epoch == m.Epoch
}

func (o *OutdatedMembers) add(m mesh.Member) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.epochs[m.ID] = m.Epoch
}

// build identifies a build of SerialSpan. Members with equal builds run the same program.
type build struct {
	version string
	node    identity.NodeID // node and epoch are set only for "dev" builds, whose version does not identify them
	epoch   uint64
}

func buildOf(m mesh.Member) build {
	if m.Version == "dev" {
		return build{m.Version, m.ID, m.Epoch}
	}
	return build{version: m.Version}
}

// Run detects outdated members until ctx is done. It asks one member for each version that differs from this
// host's. If that version is outdated, it asks all members that run it.
func (o *OutdatedMembers) Run(ctx context.Context) {
	current := map[build]bool{{version: o.cluster.Version}: true}
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-o.wake:
		case <-again:
		}

		again = nil
		inUse := map[build]bool{{version: o.cluster.Version}: true}
		for _, m := range o.cluster.Mesh.Members() {
			b := buildOf(m)
			isNearPeer := m.State == mesh.Alive && m.Verified && !m.Distant
			isOtherBuild := !m.Self && !current[b]
			needsAsking := isNearPeer && isOtherBuild && !o.Has(m)
			if needsAsking && o.cluster.Mesh.IsReconnecting(m.ID) { // otherwise all sites would ask an upgraded hub together
				again = time.After(outdatedRetryPause)
			} else if needsAsking {
				switch err := o.ask(ctx, m.ID); {
				case err == nil:
					current[b] = true
				case errors.Is(err, mesh.ErrUnknownProtocol):
					o.add(m)
					o.cluster.Changes.Notify()
				default:
					again = time.After(outdatedRetryPause)
				}
			}

			if current[b] {
				inUse[b] = true
			}
		}
		current = inUse
	}
}

// Problems names the outdated members that are alive.
func (o *OutdatedMembers) Problems(members []mesh.Member) (all []problem.Problem) {
	for _, m := range members {
		if m.State == mesh.Alive && o.Has(m) {
			all = append(all, problem.Problem{
				Code:   problem.VersionTooOld,
				Object: "host " + m.Name,
				Cause:  fmt.Sprintf("its SerialSpan %s is older than 0.1.0, so the two hosts cannot use each other's devices", m.Version),
				Next:   "update SerialSpan on " + m.Name,
			})
		}
	}
	return all
}
