package owner

import (
	"context"
	"slices"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/problem"
)

// A cloned disk has the original's rules, and reaches the same gateways. Many gateways drop their client for a
// new one, so a copy dials none.

// cloneCheckTimeout is how long after the start a dial waits to learn whether this host is a copy. A rival has 1.5 s
// to answer.
const cloneCheckTimeout = 2 * time.Second

func (o *Owner) isClone() bool {
	_, yielded := o.mesh.YieldedTo()
	return yielded
}

// whyNoDial is publish.Config.WhyNoDial.
func (o *Owner) whyNoDial(ctx context.Context) problem.Problem {
	ctx, cancel := context.WithDeadline(ctx, o.began.Add(cloneCheckTimeout))
	defer cancel()
	o.cluster.Start.Await(ctx, func() bool { return o.isClone() || !o.awaitsMember() })
	if !o.isClone() {
		return problem.Problem{}
	}
	return problem.Problem{Cause: "this host is treated as a copy of another host, so it does not connect to gateways", Next: "fix the identity problem first"}
}

// awaitsMember reports whether this node knows of other members, and has met none. A copy meets none.
func (o *Owner) awaitsMember() bool {
	others := slices.DeleteFunc(o.mesh.Members(), func(m mesh.Member) bool { return m.Self })
	hasMet := slices.ContainsFunc(others, func(m mesh.Member) bool { return m.State == mesh.Alive })
	return !hasMet && len(others)+len(o.settings.Current().Cluster.Join) > 0
}

// leaveGateways runs until ctx is done. It ends the connections of a host that turns out to be a copy.
func (o *Owner) leaveGateways(ctx context.Context) {
	changes, stop := o.mesh.Watch()
	defer stop()
	for chans.Wait(ctx, changes) {
		if o.isClone() {
			o.Publisher.RedialGateways()
		}
	}
}
