package agent

import (
	"context"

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

// RetryNow retries failed state writes and attachments, without waiting for the ten-second timer.
func (a *Agent) RetryNow() {
	a.retryFiles()
	a.consumer.AttachmentSet.Retry()
}

// FollowProfilesNow checks for changed profiles, without waiting for the ten-second timer.
func (a *Agent) FollowProfilesNow() { a.followProfiles() }

// ReloadNow reloads the configuration, as if its file had changed.
func (a *Agent) ReloadNow() { a.reload() }

// ForgetDevicesOf removes a node's devices from the registry.
func (a *Agent) ForgetDevicesOf(node identity.NodeID) { a.cluster.Registry.Forget(node) }

// HasListOf reports whether the registry has received the device list of an online node, even an empty one.
func (a *Agent) HasListOf(node identity.NodeID) bool { return a.cluster.Registry.IsHeard(node) }

// Close releases an agent that was created but never run.
func (a *Agent) Close() { a.cluster.Close() }

// Client returns a client that opens devices like a local program, but bypasses the control socket.
func (a *Agent) Client() *client.Client {
	uses := a.Uses()
	return client.New(client.Config{Sessions: &uses})
}

// ProgramUses returns the use.Config that the control socket would give to a program run by the given user.
func (a *Agent) ProgramUses(user int, device string) use.Config {
	config := a.consumer.ObserveProgram(control.Caller{User: user}, device, a.Uses())
	config.Report = func(i use.Incident) { a.events.ReportProgram(i, waits.User(user).String(), false) }
	return config
}

// AttachmentClient returns a client whose opens are attributed to the attachment x.
func (a *Agent) AttachmentClient(x client.Attachment) *client.Client {
	uses := a.consumer.Waits.Observe(waits.Key{Consumer: waits.Attachment(x.Where), Device: x.Device}, a.Uses())
	return client.New(client.Config{Sessions: &uses})
}

// UseUpChecks exhausts the rate limit for background checks of a metered owner.
func (a *Agent) UseUpChecks(owner identity.NodeID) {
	for range 100 {
		a.monitor.MayCheck(owner)
	}
}

// AskForEvents requests a device report from its owner. If story is 0, the request omits that field, as version
// 0.2.0 does.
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

// WaitsAsProblems returns the problems that the current waits would cause if they persisted.
func (a *Agent) WaitsAsProblems() []string {
	all := a.consumer.Waits.Waits()
	for i := range all {
		all[i].IsProblem = true
	}
	return problem.Texts(a.health.WaitProblems(all))
}

// Offers returns the devices offered to Home Assistant, keyed by their entry in esphome.devices.
func (a *Agent) Offers() map[string]homeassistant.Offer {
	all := map[string]homeassistant.Offer{}
	for _, s := range a.consumer.Offers.Statuses() {
		all[s.Offer.Device] = s.Offer
	}
	return all
}
