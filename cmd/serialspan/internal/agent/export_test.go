package agent

import (
	"context"
	"fmt"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Store returns the open state directory.
func (a *Agent) Store() *mesh.Store { return a.cluster.Store }

// LookupProblem returns the problem of a query that does not resolve.
func (a *Agent) LookupProblem(query string) problem.Problem {
	_, err := a.consumer.Resolver.Resolve(query)
	return resolver.Problem(err, a.cluster.Mesh.Self())
}

// RetryNow does what the agent does every ten seconds.
func (a *Agent) RetryNow() {
	a.retryFiles()
	a.consumer.AttachmentSet.Retry()
}

// FollowProfilesNow does what the agent does every ten seconds.
func (a *Agent) FollowProfilesNow() { a.followProfiles() }

// ReloadNow does what the agent does after a change of its file.
func (a *Agent) ReloadNow() { a.settings.Reload() }

// ForgetDevicesOf takes the devices of a node out of the registry.
func (a *Agent) ForgetDevicesOf(node identity.NodeID) { a.cluster.Registry.Forget(node) }

// HasListOf reports whether the registry has a living node's list of devices, even an empty one.
func (a *Agent) HasListOf(node identity.NodeID) bool { return a.cluster.Registry.IsHeard(node) }

// Close closes an agent that was made and not run.
func (a *Agent) Close() { a.cluster.Close() }

// Client returns one whose ports use devices as programs of this machine do, but for
// the control socket.
func (a *Agent) Client() *client.Client {
	uses := a.Uses()
	return client.New(client.Config{Sessions: &uses})
}

// ProgramUses returns the configuration with which a program of a user reaches a device through
// the control socket.
func (a *Agent) ProgramUses(user int, device string) use.Config {
	config := a.consumer.ObserveProgram(control.Caller{User: user}, device, a.Uses())
	config.Report = func(i use.Incident) { a.events.ReportProgram(i, fmt.Sprint(waits.UserConsumer, user), false) }
	return config
}

// AttachmentClient returns a client whose ports count as the program of an attachment.
func (a *Agent) AttachmentClient(x client.Attachment) *client.Client {
	uses := a.consumer.Waits.Observe(waits.Key{Consumer: waits.AttachmentConsumer + x.Where, Device: x.Device}, a.Uses())
	return client.New(client.Config{Sessions: &uses})
}

// UseUpChecks uses up the allowance for checks of a metered owner.
func (a *Agent) UseUpChecks(owner identity.NodeID) {
	for range 100 {
		a.monitor.MayCheck(owner)
	}
}

// AskForEvents returns what an owner answers about a device. With story 0 it asks as 0.2.0 does.
func (a *Agent) AskForEvents(owner identity.NodeID, device string, story int) client.DeviceReport {
	request := map[string]any{"device": device, "story": story}
	if story == 0 {
		delete(request, "story")
	}
	var all []client.DeviceReport
	ctx, cancel := a.cluster.WithTimeoutFor(context.Background(), owner, cluster.RequestTimeout)
	defer cancel()
	_ = a.cluster.Ask(ctx, owner, cluster.ReportProtocol, request, &all)
	return all[0]
}

// WaitsAsProblems returns the problems that the present waits will be if they last.
func (a *Agent) WaitsAsProblems() []string {
	all := a.consumer.Waits.Waits()
	for i := range all {
		all[i].IsProblem = true
	}
	return problem.Texts(a.health.WaitProblems(all))
}

// Offers returns what the agent offers to Home Assistant, by entry.
func (a *Agent) Offers() map[string]homeassistant.Offer {
	all := map[string]homeassistant.Offer{}
	for _, s := range a.consumer.Offers.Statuses() {
		all[s.Offer.Device] = s.Offer
	}
	return all
}
