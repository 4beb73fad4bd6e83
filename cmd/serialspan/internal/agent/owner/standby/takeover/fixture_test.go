package takeover_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner/standby/takeover"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const (
	maxHosts    = 5
	tick        = 50 * time.Millisecond
	gossipDeath = 30 * time.Second // time until gossip marks an unreachable host as offline
	tcpTimeout  = 25 * time.Second // time until a host detects a dead connection
	dialTimeout = 4 * time.Second
)

// gatewayKind describes how a gateway treats a second client.
type gatewayKind string

const (
	kicks   gatewayKind = "kicks"
	refuses gatewayKind = "refuses"
	shares  gatewayKind = "shares"
)

// fixture simulates a gateway, several hosts and the network between them. A host's Machine is stepped only when its
// inputs change, or at the wake-up time that it requested.
type fixture struct {
	t      *testing.T
	random *rand.Rand
	now    time.Duration
	hosts  []*host
	kind   gatewayKind
	isOff  bool
	cost   takeover.Cost
	// records and exchanges count the messages of all hosts.
	records, exchanges int
	// clients are the hosts that the gateway considers connected. accepted counts all connections that it has ever
	// accepted.
	clients  []*host
	accepted int
	split    [maxHosts * maxHosts]bool          // pairs of hosts that are partitioned
	changed  [maxHosts * maxHosts]time.Duration // when each pair's reachability last changed
	reached  [maxHosts * maxHosts]bool
	trace    []string
}

type host struct {
	n       int
	id      identity.NodeID
	rule    registry.Standby
	machine *takeover.Machine // nil while the host is down
	orders  takeover.Orders
	version registry.Version
	view    [maxHosts]*registry.StandbyHost // latest record of each other host; nil if unknown
	isDue   bool                            // the inputs have changed since the last step
	inUse   bool
	noWay   bool // the gateway is unreachable from this host

	dial, failed uint64
	dialEnds     time.Duration // deadline of the current dial; 0 if none
	isUp         bool
	lastWay      time.Duration // when the gateway was last reachable
	pingEnds     time.Duration // deadline of the current ping; 0 if none
	pinged       *host
}

var everybody = registry.Nodes{All: true}

func newFixture(t *testing.T, seed uint64, hosts int, kind gatewayKind) *fixture {
	w := &fixture{t: t, random: rand.New(rand.NewPCG(seed, 0)), kind: kind}
	for n, order := range w.random.Perm(hosts) {
		rule := registry.Standby{Name: "zwave", Address: "tcp://esp:23", Trusts: everybody, Allow: everybody, AllowRead: everybody}
		w.hosts = append(w.hosts, &host{n: n, id: identity.NodeID{byte(order + 1)}, rule: rule})
	}
	return w
}

func (w *fixture) note(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf("%v: ", w.now)+fmt.Sprintf(format, args...))
}

func (w *fixture) fail(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("%s\na gateway that %s, %d hosts:\n%s", fmt.Sprintf(format, args...), w.kind, len(w.hosts), strings.Join(w.trace[max(0, len(w.trace)-60):], "\n"))
}

func (w *fixture) start(hosts ...*host) {
	for _, h := range hosts {
		w.note("host %d starts", h.n)
		*h = host{n: h.n, id: h.id, rule: h.rule, noWay: h.noWay, inUse: h.inUse, version: registry.Version{Epoch: h.version.Epoch + 1}, isDue: true}
		h.machine = takeover.New(h.id, w.now)
		w.step(h)
	}
}

// kill terminates a host's agent, which closes its connection to the gateway.
func (w *fixture) kill(h *host) {
	w.note("host %d dies", h.n)
	h.machine = nil
	w.hangUp(h)
}

func pair(a, b *host) int { return min(a.n, b.n)*maxHosts + max(a.n, b.n) }

// isolate disconnects a host from all other hosts, or reconnects it.
func (w *fixture) isolate(h *host, is bool) {
	w.note("host %d isolated: %v", h.n, is)
	for _, other := range w.hosts {
		w.split[pair(h, other)] = is
	}
}

func (w *fixture) setGatewayReachable(h *host, works bool) {
	w.note("host %d reaches the gateway: %v", h.n, works)
	h.noWay = !works
}

func (w *fixture) reaches(a, b *host) bool {
	return a.machine != nil && b.machine != nil && !w.split[pair(a, b)]
}

// record returns the standby record that the host has published.
func (h *host) record() registry.StandbyHost {
	return registry.StandbyHost{Standby: h.orders.Own, Node: h.id, Publishes: h.orders.Publishes, Version: h.version, IsAlive: true}
}

// learn updates h's view of host n, if r is newer.
func (h *host) learn(n int, r registry.StandbyHost) {
	if have := h.view[n]; n != h.n && (have == nil || have.Version.Compare(r.Version) < 0) {
		h.view[n], h.isDue = new(r), true
		h.view[n].IsAlive = have == nil || have.IsAlive
	}
}

func (w *fixture) byID(id identity.NodeID) *host {
	return w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h.id == id })]
}

// pass runs the simulation for the given duration, or until the optional done function returns true.
func (w *fixture) pass(length time.Duration, done ...func() bool) (passed time.Duration) {
	for ; passed < length && (len(done) == 0 || !done[0]()); passed += tick {
		w.now += tick
		for _, h := range w.hosts {
			if w.carryMesh(h); h.machine != nil {
				w.carryGateway(h)
				if h.isDue || w.now >= h.orders.Wake {
					w.step(h)
				}
			}
		}
	}
	return passed
}

// carryMesh simulates one tick of h's gossip, requests and pings. Gossip is delayed by up to a second.
func (w *fixture) carryMesh(h *host) {
	for _, other := range w.hosts {
		p, reaches := pair(h, other), w.reaches(h, other)
		if w.reached[p] != reaches {
			w.reached[p], w.changed[p] = reaches, w.now
		}
		if other == h || h.machine == nil {
			continue
		}

		if r := h.view[other.n]; reaches && (r == nil || r.Version != other.version) && (w.random.IntN(6) == 0 || w.now%time.Second == 0) {
			h.learn(other.n, other.record())
		}
		if r := h.view[other.n]; r != nil && r.IsAlive != reaches && (reaches || w.now-w.changed[p] > gossipDeath) {
			r.IsAlive, h.isDue = reaches, true
		}
		if reaches && slices.Contains(h.orders.Ask, other.id) && (w.random.IntN(2) == 0 || w.now%(2*tick) == 0) {
			w.exchange(h, other)
		}
	}

	if h.machine != nil && h.pingEnds > 0 {
		if w.reaches(h, h.pinged) {
			h.pingEnds = 0
		} else if w.now >= h.pingEnds {
			h.pingEnds = 0
			w.doubt(h)
		}
	}
}

func (w *fixture) exchange(h, other *host) {
	w.exchanges++
	other.learn(h.n, h.record())
	if h.orders.Own.Role == registry.RoleReady {
		w.doubt(other)
	}
	h.learn(other.n, other.record())
	for n, r := range other.view {
		if r != nil && r.IsAlive && r.Role.Dials() {
			h.learn(n, *r)
		}
	}
	h.machine.Responded(h.orders.Round, other.id)
	h.isDue = true
}

func (w *fixture) doubt(hosts ...*host) {
	for _, h := range hosts {
		if h.machine != nil {
			h.machine.SuspectDialler()
			h.isDue = true
		}
	}
}

// carryGateway simulates one tick of h's connection, or connection attempt, to the gateway.
func (w *fixture) carryGateway(h *host) {
	hasWay := !h.noWay && !w.isOff
	if hasWay {
		h.lastWay = w.now
	}

	isClient := slices.Contains(w.clients, h)
	end := func() { h.dialEnds, h.isUp, h.failed, h.isDue = 0, false, h.dial, true }
	switch {
	case isClient && hasWay && !h.isUp: // the host answers the gateway's next packet with a reset
		w.clients = slices.DeleteFunc(w.clients, func(c *host) bool { return c == h })
	case h.isUp && (hasWay && !isClient || w.now-h.lastWay > tcpTimeout):
		end()
	case h.dialEnds == 0:
	case !hasWay:
		if w.now >= h.dialEnds {
			end()
		}
	case w.kind == refuses && len(w.clients) > 0:
		end()
	default:
		if w.kind == kicks {
			w.clients = nil
		}
		w.clients, w.accepted = append(w.clients, h), w.accepted+1
		h.dialEnds, h.isUp, h.isDue = 0, true, true
	}
}

func (w *fixture) hangUp(h *host) {
	if h.isUp, h.dialEnds = false, 0; !h.noWay {
		w.clients = slices.DeleteFunc(w.clients, func(c *host) bool { return c == h })
	}
}

func (w *fixture) step(h *host) {
	f := takeover.Facts{Rule: h.rule, Failed: h.failed, IsUp: h.isUp, InUse: h.inUse, Cost: w.cost}
	for _, other := range w.hosts {
		if r := h.view[other.n]; r != nil {
			f.Hosts = append(f.Hosts, *r)
		}
	}

	before, o := h.orders, h.machine.Step(w.now, f)
	h.orders, h.isDue = o, false
	if o.Wake <= w.now {
		w.fail("host %d wants to wake at %v", h.n, o.Wake)
	}
	if a, b := before.Own, o.Own; a.Role != b.Role || a.Term != b.Term || a.Turn != b.Turn || before.Publishes != o.Publishes {
		h.version.Sequence++
		w.records++
		w.note("host %d is %v, term %d, turn %d, publishes %v", h.n, b.Role, b.Term, b.Turn, o.Publishes)
	}

	if !o.Ping.IsZero() {
		h.pinged, h.pingEnds = w.byID(o.Ping), w.now+2*time.Second
	}
	if o.Dial == 0 && (h.isUp || h.dialEnds > 0) {
		w.hangUp(h)
	}
	if o.Dial != 0 && o.Dial != h.dial {
		if h.dial = o.Dial; !h.isUp {
			w.note("host %d dials", h.n)
			w.checkDial(h)
			h.dialEnds = w.now + dialTimeout
		}
	}
}

// checkDial checks the invariant for a new dial: no trusted host that has been reachable for over two seconds may
// be connecting or connected.
func (w *fixture) checkDial(h *host) {
	for _, other := range w.hosts {
		if other == h || !w.reaches(h, other) {
			continue
		}
		isSettled := w.now-w.changed[pair(h, other)] > 2*time.Second
		if isSettled && other.orders.Dial != 0 && h.rule.Trusts.Has(other.id) {
			w.fail("host %d dials, although it reaches host %d, which is %v", h.n, other.n, other.orders.Own.Role)
		}
	}
}

// dialler returns the host that is connected according to both itself and the gateway. It returns nil unless there
// is exactly one.
func (w *fixture) dialler() (one *host) {
	for _, h := range w.hosts {
		if h.machine != nil && h.orders.Own.Role == registry.RoleConnected && !h.noWay && slices.Contains(w.clients, h) {
			if one != nil {
				return nil
			}
			one = h
		}
	}
	return one
}

// await waits until a host is connected to the gateway, and returns it. The host passed as not is ignored.
func (w *fixture) await(limit time.Duration, not *host) *host {
	w.t.Helper()
	has := func() bool { return w.dialler() != nil && w.dialler() != not }
	if w.pass(limit, has); !has() {
		w.fail("no other host has the gateway after %v", limit)
	}
	return w.dialler()
}

// wantCalm checks that h stays the only host that is connected and publishes the device, with no new connections
// for two minutes.
func (w *fixture) wantCalm(h *host) {
	w.t.Helper()
	accepted := w.accepted
	w.pass(2 * time.Minute)
	if w.dialler() != h || w.accepted != accepted {
		w.fail("host %d has not kept the gateway, which has seen %d more connections", h.n, w.accepted-accepted)
	}
	for _, other := range w.hosts {
		if !w.reaches(h, other) {
			continue
		}
		if other.orders.Publishes != (other == h) {
			w.fail("host %d publishes = %v, want only host %d to publish", other.n, other.orders.Publishes, h.n)
		}
		if len(other.orders.Ask) > 0 {
			w.fail("host %d still sends requests to %v, want none", other.n, other.orders.Ask)
		}
		if other != h && other.orders.Own.Role.Dials() {
			w.fail("host %d is %v, want only host %d to dial", other.n, other.orders.Own.Role, h.n)
		}
	}
}
