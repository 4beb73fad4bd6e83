// Package inspect lets an admin read another member's problems, notes and serial ports.
//
// The asked host removes secrets from its response (redact.go). The asking host bounds and escapes
// what it receives (response.go). Nothing is cached or polled.
package inspect

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/health/problems"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/metered"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Protocol takes an empty JSON object, and returns a response.
const Protocol = cluster.InspectProtocol

// timeout is long enough to transfer the port list of a large site over a low-bandwidth link.
const timeout = 2 * cluster.RequestTimeout

// Inspector implements control.Inspector. It is safe for concurrent use.
type Inspector struct {
	settings *settings.Settings
	cluster  *cluster.Cluster
	owner    *owner.Owner
	problems *problems.List
	rate     metered.Allowance // limits the rate of responses to each admin
}

// New returns an Inspector for the parts of an agent.
func New(s *settings.Settings, c *cluster.Cluster, o *owner.Owner, list *problems.List) *Inspector {
	return &Inspector{settings: s, cluster: c, owner: o, problems: list, rate: metered.Allowance{Burst: 10, Every: time.Second}}
}

// Run serves Protocol until ctx is done.
func (in *Inspector) Run(ctx context.Context) error {
	return cluster.ServeRequests(ctx, in.cluster, Protocol, timeout, in.serve)
}

func (in *Inspector) serve(_ context.Context, _ struct{}, from identity.NodeID) any {
	if from != in.cluster.Mesh.Self() && !slices.Contains(in.settings.Admins(), from) {
		return response{Error: client.Refused}
	}
	if !in.rate.Take(from) {
		return response{Error: client.Busy}
	}
	shown, notes := in.problems.Current()
	r := response{Starting: in.cluster.IsStarting(), Problems: findings(shown), Notes: findings(notes), Ports: in.owner.Ports()}
	r.redact()
	r.truncate()
	return r
}

// HostReport implements control.Inspector.
func (in *Inspector) HostReport(ctx context.Context, node string) (client.HostReport, error) {
	host, err := in.cluster.Member(ctx, node)
	if err != nil {
		return client.HostReport{}, err
	}

	fail := func(code client.Code, cause, next string) (client.HostReport, error) {
		return client.HostReport{}, client.Errorf(code, next, "ask host %s: %s", host.Name, cause)
	}
	const checkHost = "check that it is on and connected, and that its agent is running"
	if host.State == client.NodeDead || host.State == client.NodeLeft {
		return fail(client.Away, "it is offline", checkHost)
	}

	ctx, cancel := in.cluster.WithTimeoutFor(ctx, host.ID, timeout)
	defer cancel()
	var r response
	err = in.cluster.Ask(ctx, host.ID, Protocol, struct{}{}, &r)
	switch {
	case err != nil && ctx.Err() != nil:
		return fail(client.Away, "it is not responding", checkHost)
	case err != nil:
		return fail(client.Away, fmt.Sprintf("no valid response: %.200q", err), checkHost)
	case r.Error == client.Refused:
		return fail(client.Refused, "this host is not in its cluster.admins",
			fmt.Sprintf(`add "admins: [%s]" under "cluster:" in the configuration on %s, or extend the existing list`, in.cluster.Mesh.Self(), host.Name))
	case r.Error == client.Busy:
		return fail(client.Busy, "too many requests", "try again in a few seconds")
	case r.Error != 0:
		return fail(client.Failed, "it could not create a report", "run the command on that host")
	}

	return r.report(host), nil
}
