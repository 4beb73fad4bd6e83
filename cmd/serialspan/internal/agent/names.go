package agent

import (
	"context"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/statefile"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const (
	// namesFile has the names of this machine's own sticks.
	namesFile = "names.json"
	// openedFile has the names that this machine opened, each with its stick and node.
	openedFile = "opened.json"
)

// openedStick is the stick that a name meant when this machine last opened it.
type openedStick struct {
	Node     string            `json:"node"` // for people
	NodeID   identity.NodeID   `json:"node_id"`
	Device   string            `json:"device"` // its name there
	Hardware registry.Hardware `json:"hardware"`
}

func (a *Agent) openNames() {
	a.own = statefile.Open[[]publish.Named](a.store.Dir(), namesFile, "the names of this machine's sticks may change", a.log)
	a.opened = statefile.Open[map[string]openedStick](a.store.Dir(), openedFile, "this machine may open another stick under a name that it knows", a.log)
}

func (a *Agent) keepOwnNames(names []publish.Named) {
	a.own.Set(func([]publish.Named) ([]publish.Named, bool) { return names, true })
}

// known returns the stick that this machine last opened by a query, nil if it never did.
func (a *Agent) known(query string) *registry.Opened {
	stick, ok := a.opened.Get()[strings.TrimSpace(query)]
	if !ok {
		return nil
	}
	return &registry.Opened{Owner: stick.NodeID, Name: stick.Device, Hardware: stick.Hardware}
}

// How much a machine remembers at most. A local user can write a query in many ways.
const (
	maxOpened = 1000
	maxQuery  = 1000 // bytes
)

// remember notes which stick a query meant.
func (a *Agent) remember(query string, target use.Target) {
	if query = strings.TrimSpace(query); registry.NamesNodeID(a.withNodeID(query)) {
		return // the query has the NodeID
	}
	now := openedStick{Node: a.nameOf(target.Owner), NodeID: target.Owner, Device: target.Device, Hardware: target.Stick}
	a.opened.Set(func(all map[string]openedStick) (map[string]openedStick, bool) {
		if before, ok := all[query]; ok && before.NodeID == now.NodeID && before.Device == now.Device && before.Hardware == now.Hardware {
			return all, false
		} else if !ok && (len(all) >= maxOpened || len(query) > maxQuery) {
			a.log.Warn("this name may mean another stick later, since too many names are remembered; stop the agent and remove unused names from "+openedFile+"", "device", query[:min(len(query), maxQuery)])
			return all, false
		}
		all = maps.Clone(all)
		if all == nil {
			all = map[string]openedStick{}
		}
		all[query] = now
		return all, true
	})
}

// withNodeID replaces NODE in NAME@NODE by its NodeID, if cluster.nodes has that name. Such a
// name is safe, while any member can call itself by any name.
func (a *Agent) withNodeID(query string) string {
	name, node, _ := strings.Cut(query, "@")
	if id, ok := a.settings.NodeID(strings.TrimSpace(node)); ok {
		return name + "@" + id
	}
	return query
}

// askTimeout is how long a node has to answer. After that its device is looked for at other
// nodes, or reported as away.
const askTimeout = time.Second

// target finds the device and its owner for a session. Gossip may be late, or a lie. So target
// asks a node itself if gossip calls it dead, or if another node claims to have its stick. A
// node that doesn't answer, but that gossip calls alive, keeps its stick: it may be out of
// reach for some seconds only.
func (a *Agent) target(ctx context.Context, query string) (use.Target, error) {
	places, err := a.registry.Find(a.withNodeID(query), a.known(query))
	if err != nil {
		return use.Target{}, err
	}
	for _, place := range places {
		if len(places) == 1 && place.OwnerAlive || a.answers(ctx, place.Owner) {
			return targetOf(place), nil
		}
		if place.OwnerAlive {
			break
		}
	}
	return use.Target{}, a.registry.Offline(a.withNodeID(query), places[0])
}

// Uses implements control.Agent.
func (a *Agent) Uses() use.Config {
	return use.Config{
		Resolve: func(ctx context.Context, query string) (use.Target, error) {
			target, err := a.target(ctx, query)
			return target, controlError(err)
		},
		Opened: a.remember, Watch: a.registry.Watch, Dial: a.dialOwner,
	}
}

// answers reports whether a node answers a ping.
func (a *Agent) answers(ctx context.Context, node identity.NodeID) bool {
	if node == a.mesh.Self() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return a.mesh.Ping(ctx, node, 1, 0, func(mesh.Pong) bool { return true }) == nil
}

func targetOf(s registry.Status) use.Target {
	settings, err := line.Parse(s.Device.Line)
	if err != nil {
		settings = line.Settings{} // from a newer version; the session then starts with the device's
	}
	rule, _ := line.Parse(s.Device.RuleLine) // zero if it is empty
	return use.Target{
		Owner: s.Owner, Node: s.OwnerName, Device: s.Device.Name, Stick: s.Device.Hardware,
		Line: settings, RuleLine: rule, InUse: s.Device.State == registry.StateInUse,
	}
}

// Resolve implements control.Agent.
func (a *Agent) Resolve(name string) (client.Resolution, error) {
	status, err := a.registry.Resolve(a.withNodeID(name), a.known(name))
	if err != nil {
		return client.Resolution{}, controlError(err)
	}
	return client.Resolution{Query: name, Device: device(status)}, nil
}

// Accept implements control.Agent. NAME@NODE accepts the stick for NAME too.
func (a *Agent) Accept(name string) (client.Resolution, error) {
	defer a.changes.tell()
	status, err := a.registry.Resolve(a.withNodeID(name), nil)
	if ambiguous, ok := errors.AsType[*registry.AmbiguousError](err); ok {
		return client.Resolution{}, client.Errorf(client.Ambiguous, "accept one of them by NAME@NODE", "accept %q: %v", name, ambiguous)
	}
	if err != nil {
		return client.Resolution{}, controlError(err)
	}
	a.remember(name, targetOf(status))
	if bare, _, at := strings.Cut(name, "@"); at {
		a.remember(bare, targetOf(status))
	}
	a.acceptElsewhere(status)
	return client.Resolution{Query: name, Device: device(status)}, nil
}
