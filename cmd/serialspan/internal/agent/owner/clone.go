package owner

import (
	"context"
	"slices"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/problem"
)

// A cloned disk has the original's rules, and reaches the same gateways. Many gateways drop their
// current client when a new one connects, so a clone must not connect to any gateway.

// cloneCheckTimeout is how long after the start a connection to a gateway waits to learn whether this
// host is a clone. The other host with the same identity has 1.5 s to respond.
const cloneCheckTimeout = 2 * time.Second

func (o *Owner) isClone() bool {
	_, yielded := o.mesh.YieldedTo()
	return yielded
}

// whyNoDial implements publish.Config.WhyNoDial.
func (o *Owner) whyNoDial(ctx context.Context) problem.Problem {
	ctx, cancel := context.WithDeadline(ctx, o.began.Add(cloneCheckTimeout))
	defer cancel()
	o.cluster.Start.Await(ctx, func() bool { return o.isClone() || !o.awaitsMember() })
	if !o.isClone() {
		return problem.Problem{}
	}
	return problem.Problem{Cause: "this host is treated as a copy of another host, so it does not connect to gateways", Next: "fix the identity problem first"}
}

// awaitsMember reports whether this host knows of other members, but none of them is alive yet. A clone
// never gets further than that.
func (o *Owner) awaitsMember() bool {
	others := slices.DeleteFunc(o.mesh.Members(), func(m mesh.Member) bool { return m.Self })
	hasMet := slices.ContainsFunc(others, func(m mesh.Member) bool { return m.State == mesh.Alive })
	return !hasMet && len(others)+len(o.settings.Current().Cluster.Join) > 0
}

// leaveGateways closes the connections to gateways if this host turns out to be a clone. It runs until
// ctx is done.
func (o *Owner) leaveGateways(ctx context.Context) {
	changes, stop := o.mesh.Watch()
	defer stop()
	for chans.Wait(ctx, changes) {
		if o.isClone() {
			o.Publisher.RedialGateways()
		}
	}
}
