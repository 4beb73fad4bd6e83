// Package standby runs this host's side of failover for gateways with standby. It has one takeover.Machine for
// each gateway. It gives that state machine its input from the registry and the publisher, and carries out its
// orders.
//
//	registry ──records of the hosts──▶ takeover.Machine ──orders──▶ publisher: dial, hang up, publish
//	    ▲                                    │
//	    └── own record; replies of hosts ◀─┘
//
// Gossip is too slow for a takeover, so hosts also send each other their signed messages directly; see Request.
// A consumer that gets no response alerts the hosts in the same way.
//
// Run owns all goroutines: one for each outstanding request or ping.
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

// startPoll is how often Run checks whether the agent's start is over.
const startPoll = 100 * time.Millisecond

// Config has the arguments of Open. All are required.
type Config struct {
	Self     identity.NodeID    // this host's ID
	Dir      string             // the state directory
	Cluster  Cluster            // provides information about the members
	Registry *registry.Registry // holds the standby records of all hosts
	Logger   *slog.Logger       // logs changes of role
	IsLeaf   bool               // this host has mesh.leaf, and must not connect to a gateway with standby

	Gateways func() []publish.Standby           // returns the gateways in this host's rules
	Obey     func(name string, o publish.Order) // passes an order to the publisher; must not block
	Publish  func([]registry.Standby) error     // signs and broadcasts this host's records
	Merge    func(message []byte)               // merges a message from another host into the registry

	Ask  func(context.Context, identity.NodeID, Request) (Response, error) // sends a request by Protocol
	Ping func(context.Context, identity.NodeID) bool                       // pings a host until it responds or the context ends

	IsRemoved func(identity.NodeID) bool // reports whether a host was removed from the cluster
	IsOut     func() bool                // reports whether this host knows that it was removed or is a clone
}

// Cluster is the part of cluster.Cluster that Gateways uses.
type Cluster interface {
	IsStarting() bool
	NameOf(identity.NodeID) string
	LivingMetered() []identity.NodeID
}

// Gateways manages this host's gateways with standby. It is safe for concurrent use.
type Gateways struct {
	config     Config
	began      time.Time
	changed    chan struct{}
	vetoes     takeoverVetoes
	suspicions suspicions

	outcome atomic.Pointer[outcome] // the result of the last step, for Problems; nil before the first

	mu  sync.Mutex          // held during disk writes of vetoes, so the status must not lock it
	all map[string]*gateway // by gateway name
}

// outcome is the result of a step.
type outcome struct {
	orders     map[string]takeover.Orders // by gateway name
	publishErr error                      // why the registry lacks some of the gateways
}

// gateway is the state of one gateway in this host's rules.
type gateway struct {
	machine *takeover.Machine
	orders  takeover.Orders
	ping    identity.NodeID // the host to ping, until the ping has been started
}

// Open reads the state file and returns a Gateways. It starts no goroutines.
func Open(config Config) *Gateways {
	return &Gateways{config: config, began: time.Now(), changed: make(chan struct{}, 1), vetoes: openVetoes(config), all: map[string]*gateway{}}
}

// Changed must be called when the result of Config.Gateways may have changed. It does not block.
func (g *Gateways) Changed() {
	chans.Signal(g.changed)
}

// Update applies the current rules immediately. Call it before this host publishes its devices. Otherwise its
// first device list would contain no standby records, and that would lift the restrictions that its rules place
// on the other hosts.
func (g *Gateways) Update() {
	g.step()
	g.Changed()
}

// step advances each gateway's state machine and carries out its orders, except for requests and pings (see
// applyOrders). It returns the time until the next step is due, or 0 if a step is needed only after a change.
func (g *Gateways) step() (again time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()

	rules := g.config.Gateways()
	if g.config.IsLeaf || (len(rules) == 0 && len(g.all) == 0) {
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

		hosts := g.vetoes.addSaved(s.Rule, g.config.Registry.StandbyHosts(s.Rule.Name))
		o := one.machine.Step(now, takeover.Facts{
			Rule: s.Rule, Hosts: hosts, IsStarting: isStarting, IsOut: isOut,
			Failed: s.Failed, IsUp: s.IsUp, InUse: s.InUse, Cost: costOf(metered, hosts),
		})
		if o.Own.Role != one.orders.Own.Role {
			g.config.Logger.Debug("standby role changed", "device", s.Rule.Name, "reason", o.Own.Role.String())
		}

		if !o.Ping.IsZero() {
			one.ping = o.Ping
		}
		one.orders = o
		all[s.Rule.Name] = one
		records = append(records, o.Own)
		g.vetoes.save(o)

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

// costOf returns which messages about a gateway cross a metered link.
func costOf(metered []identity.NodeID, hosts []registry.StandbyHost) takeover.Cost {
	switch {
	case slices.ContainsFunc(hosts, func(h registry.StandbyHost) bool { return slices.Contains(metered, h.Node) }):
		return takeover.Rounds
	case len(metered) > 0:
		return takeover.Records
	}
	return takeover.Free
}

// Run reacts to changes in the registry and the rules until ctx is done.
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

// applyOrders starts the pings that the state machines have ordered, and returns the requests that should be running.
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

// suspectDialler makes a gateway's state machine check the host that dials it. It does nothing if this host has
// no standby rule for the gateway.
func (g *Gateways) suspectDialler(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if one := g.all[name]; one != nil {
		one.machine.SuspectDialler()
		g.Changed()
	}
}
