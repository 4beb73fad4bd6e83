// Package standby runs this node's part for the gateways with standby. For each it has a takeover.Machine, which
// it feeds from the registry and the publisher, and whose orders it carries out.
//
//	registry ──records of the hosts──▶ takeover.Machine ──orders──▶ publisher: dial, hang up, publish
//	    ▲                                    │
//	    └──── own record; answers of hosts ◀─┘
//
// Gossip is too slow for a takeover, so hosts also send each other their signed messages directly (Request).
// A consumer that gets no answer tells the hosts in the same way.
//
// Run owns all goroutines: one for each request or ping under way.
package standby

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner/standby/takeover"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// startPoll is how often the end of the agent's start is looked for.
const startPoll = 100 * time.Millisecond

// Config has the arguments of Open. All are required.
type Config struct {
	Self     identity.NodeID    // this node
	Dir      string             // the state directory
	Cluster  Cluster            // knows the members
	Registry *registry.Registry // has the hosts' records
	Logger   *slog.Logger       // gets changes of the role

	Gateways func() []publish.Standby           // of this node's rules
	Obey     func(name string, o publish.Order) // must not block
	Publish  func([]registry.Standby) error     // signs and broadcasts this node's records
	Merge    func(message []byte)               // puts a message of another node into the registry

	Ask  func(context.Context, identity.NodeID, Request) (Answer, error) // by Protocol
	Ping func(context.Context, identity.NodeID) bool                     // until the node answers, or the context ends

	IsRemoved func(identity.NodeID) bool // the node was removed from the cluster
	IsOut     func() bool                // this node knows that it was removed, or that it is a copy
}

// Cluster is what Gateways need of cluster.Cluster.
type Cluster interface {
	IsStarting() bool
	NameOf(identity.NodeID) string
	LivingMetered() []identity.NodeID
}

// Gateways are the gateways with standby. It is safe for concurrent use.
type Gateways struct {
	config     Config
	began      time.Time
	changed    chan struct{}
	bars       bars
	suspicions suspicions

	outcome atomic.Pointer[outcome] // of the last step, for Problems; nil: there was none

	mu  sync.Mutex          // held while bars are written, so the status must not take it
	all map[string]*gateway // by name
}

// outcome is what a step has decided.
type outcome struct {
	orders     map[string]takeover.Orders // by name
	publishErr error                      // why the registry lacks some of the gateways
}

// gateway is a gateway of this node's rules.
type gateway struct {
	machine *takeover.Machine
	orders  takeover.Orders
	ping    identity.NodeID // ordered, and not begun
}

// Open reads the state. It starts nothing.
func Open(config Config) *Gateways {
	return &Gateways{config: config, began: time.Now(), changed: make(chan struct{}, 1), bars: openBars(config), all: map[string]*gateway{}}
}

// Changed must be called when the result of Config.Gateways may have changed. It does not block.
func (g *Gateways) Changed() {
	chans.Signal(g.changed)
}

// Update applies the present rules at once. Call it before the node publishes its devices. Otherwise its first list
// would say that it has no standby, which ends what its rules forbid the other hosts.
func (g *Gateways) Update() {
	g.step()
	g.Changed()
}

// step lets each machine decide, and carries out all but its requests and pings. It returns when to call it again; 0: after
// a change.
func (g *Gateways) step() (again time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	rules := g.config.Gateways()
	if len(rules) == 0 && len(g.all) == 0 {
		return 0
	}
	isStarting := g.config.Cluster.IsStarting()
	isOut := g.config.IsOut()
	now := time.Since(g.began)
	metered := g.config.Cluster.LivingMetered()
	all := map[string]*gateway{}
	var records []registry.Standby
	for _, s := range rules {
		one := g.all[s.Rule.Name]
		if one == nil || one.orders.Own.Address != s.Rule.Address {
			one = &gateway{machine: takeover.New(g.config.Self, now)}
		}
		hosts := g.bars.addSaved(s.Rule, g.config.Registry.StandbyHosts(s.Rule.Name))
		o := one.machine.Step(now, takeover.Facts{Rule: s.Rule, Hosts: hosts, IsStarting: isStarting, IsOut: isOut, Failed: s.Failed, IsUp: s.IsUp, InUse: s.InUse, Cost: costOf(metered, hosts)})
		if o.Own.Role != one.orders.Own.Role {
			g.config.Logger.Debug("standby role changed", "device", s.Rule.Name, "reason", o.Own.Role.String())
		}
		if !o.Ping.IsZero() {
			one.ping = o.Ping
		}
		one.orders = o
		all[s.Rule.Name] = one
		records = append(records, o.Own)
		g.bars.save(o)
		if left := max(o.Wake-now, time.Millisecond); again == 0 || left < again {
			again = left
		}
	}
	g.all = all
	result := &outcome{orders: map[string]takeover.Orders{}, publishErr: g.config.Publish(records)}
	for name, one := range all {
		o := one.orders
		result.orders[name] = o
		g.config.Obey(name, publish.Order{Dial: o.Dial, Publishes: o.Publishes, Dialler: o.Dialler, Silent: o.Silent})
	}
	g.outcome.Store(result)
	if isStarting {
		return min(again, startPoll)
	}
	return again
}

// costOf says which messages about a gateway cross a metered line.
func costOf(metered []identity.NodeID, hosts []registry.StandbyHost) takeover.Cost {
	switch {
	case slices.ContainsFunc(hosts, func(h registry.StandbyHost) bool { return slices.Contains(metered, h.Node) }):
		return takeover.Rounds
	case len(metered) > 0:
		return takeover.Records
	}
	return takeover.Free
}

// Run follows the changes until ctx is done.
func (g *Gateways) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	changes, stop := g.config.Registry.Watch()
	defer stop()
	asking := map[roundRequest]context.CancelFunc{}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		if again := g.step(); again > 0 {
			timer.Reset(again)
		}
		wanted := g.applyOrders(ctx, &running)
		maps.DeleteFunc(asking, func(q roundRequest, cancel context.CancelFunc) bool {
			if !slices.Contains(wanted, q) {
				cancel()
			}
			return !slices.Contains(wanted, q)
		})
		for _, q := range wanted {
			if asking[q] == nil {
				until, cancel := context.WithCancel(ctx)
				asking[q] = cancel
				running.Go(func() { g.ask(until, q) })
			}
		}
		for _, name := range g.suspicions.drain() {
			g.sendSuspicion(ctx, &running, name)
		}
		select {
		case <-ctx.Done():
			return
		case <-changes:
		case <-g.changed:
		case <-timer.C:
		}
	}
}

// applyOrders starts the pings that are ordered, and returns the questions that shall be under way.
func (g *Gateways) applyOrders(ctx context.Context, running *sync.WaitGroup) (wanted []roundRequest) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for name, one := range g.all {
		for _, host := range one.orders.Ask {
			wanted = append(wanted, roundRequest{one, name, host, one.orders.Round, one.orders.Own.Role == registry.RoleReady})
		}
		if host := one.ping; !host.IsZero() {
			one.ping = identity.NodeID{}
			running.Go(func() { g.ping(ctx, name, host) })
		}
	}
	return wanted
}

// suspectDialler makes the machine of a gateway check the host that dials, if this node has one.
func (g *Gateways) suspectDialler(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if one := g.all[name]; one != nil {
		one.machine.SuspectDialler()
		g.Changed()
	}
}
