package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// outdated knows the members that run the release before 0.1.0. Such a member joins the cluster,
// but its registry messages have another format, so no device crosses. Its version is a commit's
// hash or "dev", which says nothing about its age. So the agent asks it: each release from 0.1.0
// on knows reportProtocol.
type outdated struct {
	wake chan struct{} // capacity 1: the members have changed

	mu     sync.Mutex
	epochs map[identity.NodeID]uint64 // of the outdated processes
}

// askOutdatedAgain is the pause before members that did not answer are asked again.
const askOutdatedAgain = 5 * time.Second

// membersChanged does not block.
func (o *outdated) membersChanged() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

func (o *outdated) has(m mesh.Member) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	epoch, ok := o.epochs[m.ID]
	return ok && epoch == m.Epoch
}

func (o *outdated) add(m mesh.Member) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.epochs[m.ID] = m.Epoch
}

// build tells programs apart: members with equal ones run the same program.
type build struct {
	version string
	node    identity.NodeID // with epoch, only for programs without a version of their own
	epoch   uint64
}

func buildOf(m mesh.Member) build {
	if m.Version == "dev" {
		return build{m.Version, m.ID, m.Epoch}
	}
	return build{version: m.Version}
}

// findOutdated asks one member of each other version whether it is outdated, and all members of
// an outdated version. It runs until ctx is done.
func (a *Agent) findOutdated(ctx context.Context) {
	current := map[build]bool{{version: a.options.Version}: true}
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.outdated.wake:
		case <-again:
		}
		again = nil
		inUse := map[build]bool{{version: a.options.Version}: true}
		for _, m := range a.mesh.Members() {
			b := buildOf(m)
			if !current[b] && m.State == mesh.Alive && m.Verified && !m.Self && !a.outdated.has(m) {
				switch err := a.askForReport(ctx, m.ID); {
				case err == nil:
					current[b] = true
				case errors.Is(err, mesh.ErrUnknownProtocol):
					a.outdated.add(m)
					a.changes.tell()
				default:
					again = time.After(askOutdatedAgain)
				}
			}
			if current[b] {
				inUse[b] = true
			}
		}
		current = inUse
	}
}

// askForReport asks a member about a device that cannot exist, so that the answer is short.
func (a *Agent) askForReport(ctx context.Context, member identity.NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	return a.ask(ctx, member, reportProtocol, reportRequest{Device: "@"}, new([]client.DeviceReport))
}

// outdatedProblems names the outdated members that are alive.
func (a *Agent) outdatedProblems() (all []string) {
	for _, m := range a.mesh.Members() {
		if m.State == mesh.Alive && a.outdated.has(m) {
			all = append(all, fmt.Sprintf("node %s: its SerialSpan %s is older than 0.1.0, so it and this machine cannot use each other's devices; update SerialSpan on %[1]s", m.Name, m.Version))
		}
	}
	return all
}
