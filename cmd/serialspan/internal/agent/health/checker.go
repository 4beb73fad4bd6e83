// Package health builds the list of problems in the status, and finds out why a program is waiting.
//
// Each part of the agent returns its own problems. findProblems collects them, and package problems
// hides those that another problem explains. waits.go keeps the cause of each wait up to date, and
// wait_problems.go turns a cause into a problem.
//
// Checker.Run owns all goroutines.
package health

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/health/problems"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// Config holds the arguments of New.
type Config struct {
	Settings *settings.Settings    // the configuration in use
	Cluster  *cluster.Cluster      // this host's membership in the cluster
	Events   *events.Log           // the event journal
	Monitor  *reachability.Monitor // tracks which members respond
	Owner    *owner.Owner          // manages the devices that this host publishes
	Consumer *consumer.Consumer    // manages the devices that this host uses
	IsApp    bool                  // the agent runs as the Home Assistant app
	// AgentProblems returns the problems of the state files, the web UI and the service manager.
	AgentProblems func() []problem.Problem
}

// Checker implements control.Health. It is safe for concurrent use.
type Checker struct {
	List *problems.List

	config Config
	mesh   *mesh.Mesh
}

// New returns a Checker for the parts of an agent.
func New(c Config) *Checker {
	h := &Checker{config: c, mesh: c.Cluster.Mesh}
	h.List = problems.New(problems.Config{
		Find:    h.findProblems,
		Confirm: h.config.Monitor.Silence.Confirm,
		OnBegin: h.config.Events.ProblemBegan,
		OnEnd:   h.config.Events.ProblemEnded,
	})
	return h
}

// Run monitors waits and problems until ctx is done.
func (h *Checker) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { h.followWaits(ctx) })
	h.List.Run(ctx)
}

// findProblems collects the problems and notes of all parts of the agent. Package problems sorts them.
func (h *Checker) findProblems() []problem.Problem {
	s, members := h.mesh.Status(), h.mesh.Members() // the list is expensive in a large cluster, so the parts share it
	devices := h.config.Consumer.Devices()
	waiting, thinLinks := h.config.Consumer.Waits.Waits(), h.config.Consumer.Waits.ThinProblems(h.config.Cluster.NameOf)
	all := slices.Concat(
		h.config.Cluster.CopyProblems(members),
		h.config.Settings.Problems(),
		h.config.Settings.ProfilesProblems(),
		h.config.Cluster.TrustProblems(),
		h.config.Monitor.NetworkProblems(s, members),
		thinLinks,
		unexplainedGaps(h.config.Events.Gaps.Problems(outagesOf(waiting)), thinLinks),
		h.config.Monitor.MemberProblems(s, members),
		h.config.Monitor.RegistryProblems(),
		h.config.Owner.Problems(),
		h.deviceProblems(devices),
		h.config.Owner.Standby.Problems(),
		h.WaitProblems(waiting),
		h.denialProblems(),
		h.config.Consumer.Problems(),
		h.config.Consumer.AttachmentSet.WithHangupAdvice(h.config.Events.Problems()),
		h.config.AgentProblems(),
	)

	if slices.ContainsFunc(devices, func(d client.Device) bool { return d.Conflict }) { // saves a second copy of the registry
		all = append(all, h.config.Consumer.Resolver.Conflicts(shownActions(all))...)
	}
	for i, p := range all {
		if p.Code == problem.DeviceNotFound {
			all[i] = h.completeNotFound(p)
		}
	}

	// Put a host's own problem before the problems that are only its effects, so that it hides them.
	effects := slices.DeleteFunc(slices.Clone(all), func(p problem.Problem) bool { return p.Code != problem.NodeOffline })
	causes := slices.DeleteFunc(slices.Clone(all), func(p problem.Problem) bool { return p.Code == problem.NodeOffline })
	all = h.config.Cluster.SpareFormer(slices.Concat(causes, h.config.Monitor.Silence.Problems(all), effects))

	if h.config.IsApp {
		for i, p := range all {
			all[i] = withAppAdvice(p)
		}
	}
	return all
}

// shownActions returns the actions of the problems, except of those that an earlier one with actions hides.
func shownActions(all []problem.Problem) (actions []problem.Action) {
	isTaken := map[problem.Subject]bool{}
	for _, p := range all {
		if len(p.Actions) > 0 && !isTaken[p.Subject] {
			actions = append(actions, p.Actions...)
			isTaken[p.Subject] = p.Subject != ""
		}
	}
	return actions
}

// completeNotFound adds what other parts know to a problem.DeviceNotFound.
func (h *Checker) completeNotFound(p problem.Problem) problem.Problem {
	if republish := h.config.Consumer.Resolver.RepublishAdvice(p.Device); republish != "" {
		p.Next = "to get it back, " + republish + ", or else " + p.Next
	}
	// A host that is not in the cluster knows only its own devices.
	return p.HiddenBy(problem.Membership).HiddenBy(h.config.Monitor.Unmet()...)
}

// These texts are for another host's device whose port is the kernel's console.
const (
	causeConsole = "its port is the kernel console"
	nextConsole  = "remove the port's console= option from the kernel command line, as `serialspan status` there explains"
)

// deviceProblems reports the devices that are silent or faulty.
func (h *Checker) deviceProblems(devices []client.Device) []problem.Problem {
	self := h.mesh.Self()
	all := h.config.Consumer.AttachmentSet.SilentProblems(devices, self, h.config.Consumer.Waits.Used())
	all = append(all, predecessorProblems(devices, self)...)

	for _, d := range devices {
		if d.State != client.DeviceFault {
			continue
		}
		cause, next := registry.Detail(naming.Printable(d.Detail)).Split()
		p := problem.Problem{
			Code:   problem.DeviceUnusable,
			Object: "device " + d.Name,
			Cause:  cmp.Or(cause, "the device has failed"),
			Next:   cmp.Or(next, "check the device and its cable, and read the kernel log"),
		}
		if d.Detail == publish.DetailConsole {
			if d.NodeID == self {
				continue // the publisher reports this itself, with the exact console= option
			}
			p.Cause = causeConsole
			p.Next = nextConsole
		}
		if d.NodeID != self {
			p.Cause = "host " + d.Node + " cannot use it: " + p.Cause
			p.Next = "on " + d.Node + ": " + p.Next
		}
		all = append(all, p.About(resolver.Subject(d.NodeID, d.Name, self)).HiddenBy(problem.OfNode(d.NodeID)))
	}
	return all
}

// AskNodes implements control.Health.
func (h *Checker) AskNodes(ctx context.Context) {
	h.config.Monitor.Silence.Ask(ctx, h.config.Monitor.CheckNarrow, h.pingDeadMembers)
}

// FollowNodes implements control.Health.
func (h *Checker) FollowNodes(ctx context.Context) {
	h.config.Monitor.Silence.Follow(ctx, h.config.Monitor.CheckNarrow, h.pingDeadMembers)
}

// pingDeadMembers pings the dead members that appear in problems, which are seeds and owners of devices.
// The mesh itself tries them only twice a minute, so a problem would outlast its cause. pingDeadMembers
// returns when all these members are alive, when ctx is done, or after reachability.ResponseTimeout.
func (h *Checker) pingDeadMembers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, reachability.ResponseTimeout)
	defer cancel()

	named := map[identity.NodeID]bool{}
	for _, j := range h.mesh.Joins() {
		named[j.Node] = named[j.Node] || j.Err != nil
	}
	why, _ := h.config.Consumer.AttachmentSet.CheckMissing()
	for _, err := range why {
		if away, ok := errors.AsType[*registry.AwayError](err); ok {
			named[away.Device.Owner] = true
		}
	}
	for _, d := range h.config.Cluster.Registry.Devices() {
		named[d.Owner] = true
	}

	var dead []identity.NodeID
	for _, m := range h.mesh.Members() {
		isSpared := m.Distant || m.Dormant || h.config.Monitor.Silence.IsSkipped(m.ID)
		needsPing := named[m.ID] && m.State == mesh.Dead && !isSpared
		if needsPing && len(dead) < reachability.MaxProbed {
			dead = append(dead, m.ID)
		}
	}
	if len(dead) == 0 {
		return
	}

	changes, stop := h.config.Cluster.Registry.Watch()
	defer stop()
	h.mesh.Ask(ctx, dead)
	for slices.ContainsFunc(dead, func(id identity.NodeID) bool { return !slices.Contains(h.config.Cluster.Peers(), id) }) {
		if !chans.Wait(ctx, changes) {
			return
		}
	}
}
