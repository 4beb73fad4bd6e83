package agent

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/statefile"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// namesFile has the names of this machine's own sticks.
const namesFile = "names.json"

// openNames reads the names that this machine has given, and those that it has opened.
func (a *Agent) openNames() {
	a.own = statefile.Open[[]publish.Named](a.store.Dir(), namesFile, "the names of this host's sticks may change", a.log)
	a.resolver = resolver.Open(resolver.Config{
		Dir: a.store.Dir(), Registry: a.registry, Logger: a.log,
		NodeID: a.settings.NodeID, NameOf: a.nameOf, Answers: a.answers, SilentFor: a.silent.Of, Doubt: a.standby.Doubt,
		IsStarting: a.IsStarting, HasSession: a.waits.HasSession,
		Refuses: func(node identity.NodeID) bool { return a.sparing.refusals.Refuses(node) },
	})
}

func (a *Agent) keepOwnNames(names []publish.Named) {
	a.own.Set(func([]publish.Named) ([]publish.Named, bool) { return names, true })
}

// Uses implements control.Agent.
func (a *Agent) Uses() use.Config {
	return use.Config{
		Resolve: func(ctx context.Context, query string) (use.Target, error) {
			target, err := a.target(ctx, query)
			return target, controlError(err)
		},
		Opened: a.resolver.Remember, Watch: a.registry.Watch, Dial: a.dialOwner,
	}
}

// target finds the device for a session. A client may connect before the agent has listed its
// own ports. Then a name that is not found yet waits for that list.
func (a *Agent) target(ctx context.Context, query string) (use.Target, error) {
	select {
	case <-a.listed:
	default:
		if target, err := a.timedTarget(ctx, query); err == nil {
			return target, nil
		}
		a.awaitPorts(ctx)
	}
	return a.timedTarget(ctx, query)
}

// timedTarget finds a device, and the round trip to its owner.
func (a *Agent) timedTarget(ctx context.Context, query string) (use.Target, error) {
	target, err := a.resolver.Target(ctx, query)
	target.RoundTrip = a.mesh.RoundTrip(target.Owner)
	return target, err
}

// askRoundTrips is how many round trips a request may take: a path, the handshakes of WireGuard and QUIC,
// and the request itself.
const askRoundTrips = 4

// withTimeoutFor returns a context for one request to a node. It ends after base and askRoundTrips. A dead
// node gets only base: its late answer still makes it alive, and its stick may be waiting elsewhere.
func (a *Agent) withTimeoutFor(ctx context.Context, node identity.NodeID, base time.Duration) (context.Context, context.CancelFunc) {
	if slices.Contains(*a.peers.Load(), node) {
		base += askRoundTrips * a.mesh.RoundTrip(node)
	}
	return context.WithTimeout(ctx, base)
}

// askTimeout is how long a node on a fast path has to answer. After that its device is looked for at other
// nodes, or reported as away.
const askTimeout = time.Second

// answers reports whether a node answers a ping.
func (a *Agent) answers(ctx context.Context, node identity.NodeID) bool {
	if node == a.mesh.Self() {
		return true
	}
	ctx, cancel := a.withTimeoutFor(ctx, node, askTimeout)
	defer cancel()
	return a.mesh.Ping(ctx, node, 1, 0, func(mesh.Pong) bool { return true }) == nil
}

// Resolve implements control.Agent.
func (a *Agent) Resolve(name string) (client.Resolution, error) {
	status, err := a.resolver.Resolve(name)
	if err != nil {
		return client.Resolution{}, controlError(err)
	}
	return client.Resolution{Query: name, Device: device(status)}, nil
}

// Accept implements control.Agent.
func (a *Agent) Accept(name string) (client.Resolution, error) {
	defer a.changes.tell()
	status, err := a.resolver.Accept(name)
	if ambiguous, ok := errors.AsType[*registry.AmbiguousError](err); ok {
		return client.Resolution{}, client.Errorf(client.Ambiguous, "accept one of them by NAME@NODE", "accept %q: %v", name, ambiguous)
	}
	if err != nil {
		return client.Resolution{}, controlError(err)
	}
	return client.Resolution{Query: name, Device: device(status)}, nil
}
