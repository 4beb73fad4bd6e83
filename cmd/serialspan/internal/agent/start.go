package agent

import (
	"context"
	"slices"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster/catchup"
)

// portsTime is how long after the start a list of ports waits for the first listing.
const portsTime = time.Second

// noteNeeded keeps the devices that the agent needs at its start. startFacts must not ask package attachments
// for them: that looks names up while it holds its lock.
func (a *Agent) noteNeeded() {
	a.needed = slices.Clone(a.options.Config.ESPHome.Devices)
	for _, x := range a.wanted.Places() {
		a.needed = append(a.needed, x.Device)
	}
}

// startFacts returns what package catchup judges.
func (a *Agent) startFacts() catchup.Facts {
	f := catchup.Facts{
		HasCompared: a.sync.HasCompared(), // first, so that the rest has all that the comparison brought
		LacksDevice: slices.ContainsFunc(a.needed, a.resolver.Lacks),
		Searches:    a.options.Config.Mesh.LAN || a.mesh.Status().KubeSpan.Present,
		Members:     a.mesh.Members(), Seeds: a.mesh.Joins(), Owners: a.resolver.Owners(), IsHeard: a.registry.IsHeard,
	}
	select {
	case <-a.listed:
		f.HasPorts = true
	default:
	}
	return f
}

// followStart updates what was held back during the start, when that is over.
func (a *Agent) followStart(ctx context.Context) {
	a.AwaitStart(ctx)
	if ctx.Err() == nil {
		a.offers.Update()
		a.changes.tell()
	}
}

// IsStarting implements control.Agent.
func (a *Agent) IsStarting() bool { return !a.catchup.IsOver() }

// AwaitStart implements control.Agent.
func (a *Agent) AwaitStart(ctx context.Context) { a.catchup.Await(ctx, nil) }

// AwaitDevice implements control.Agent.
func (a *Agent) AwaitDevice(ctx context.Context, name string) {
	a.catchup.Await(ctx, func() bool {
		_, err := a.resolver.Resolve(name)
		return err == nil
	})
}

// awaitPorts returns when the agent has listed its own ports, or when ctx is done.
func (a *Agent) awaitPorts(ctx context.Context) {
	select {
	case <-a.listed:
	case <-ctx.Done():
	}
}
