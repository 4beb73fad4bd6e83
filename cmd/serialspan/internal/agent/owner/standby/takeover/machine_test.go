package takeover_test

import (
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner/standby/takeover"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/seeds"
)

// running starts all hosts at the same time. It returns the simulation and the host that connected to the gateway.
func running(t *testing.T, seed uint64, hosts int, kind gatewayKind) (*fixture, *host) {
	w := newFixture(t, seed, hosts, kind)
	w.start(w.hosts...)
	first := w.await(4*time.Second, nil)
	w.pass(contestOver + time.Duration(w.random.Int64N(int64(20*time.Second))))
	if w.accepted != 1 {
		w.fail("startup opened %d connections, want 1", w.accepted)
	}
	return w, first
}

// contestOver is long enough that a connection no longer counts as short-lived.
const contestOver = 11 * time.Second

// TestOneFault checks the documented takeover time for each kind of fault. A takeover must open exactly one new
// connection, and the failed host must not reconnect when it returns.
func TestOneFault(t *testing.T) {
	kill := func(w *fixture, h *host) func() { w.kill(h); return func() { w.start(h) } }
	cut := func(w *fixture, h *host) func() {
		w.isolate(h, true)
		w.setGatewayReachable(h, false)
		return func() { w.isolate(h, false); w.pass(4 * tick); w.setGatewayReachable(h, true) }
	}
	noWay := func(w *fixture, h *host) func() {
		w.setGatewayReachable(h, false)
		return func() { w.setGatewayReachable(h, true) }
	}

	for _, row := range []struct {
		name   string
		fault  func(*fixture, *host) (heal func())
		kinds  []gatewayKind
		doubts bool // a program is writing, so its agent notifies the standby hosts
		limit  time.Duration
	}{
		{"killed in use", kill, []gatewayKind{kicks, refuses, shares}, true, 4500 * time.Millisecond},
		{"killed at rest", kill, []gatewayKind{kicks, refuses, shares}, false, 25 * time.Second},
		{"cut off in use", cut, []gatewayKind{kicks, shares}, true, 4500 * time.Millisecond},
		{"cut off at rest", cut, []gatewayKind{kicks, shares}, false, 25 * time.Second},
		{"no way to the gateway", noWay, []gatewayKind{kicks, shares}, false, 32 * time.Second},
	} {
		t.Run(row.name, func(t *testing.T) {
			for seed := range seeds.Few(t, 24) {
				w, first := running(t, seed, 2+int(seed%4), row.kinds[seed%uint64(len(row.kinds))])
				heal := row.fault(w, first)
				if row.doubts {
					w.doubt(w.hosts...)
				}
				second := w.await(row.limit, first)

				w.pass(time.Duration(w.random.Int64N(int64(time.Minute))))
				heal()
				if w.wantCalm(second); w.accepted != 2 {
					w.fail("the gateway accepted %d connections, want 2", w.accepted)
				}
			}
		})
	}
}

// TestAnyHistory runs random sequences of restarts, crashes and partitions, while checkDial validates every
// connection attempt. After the faults end, exactly one host must connect to the gateway and stay connected.
func TestAnyHistory(t *testing.T) {
	for seed := range seeds.Few(t, 200) {
		w := newFixture(t, seed, 2+int(seed%4), []gatewayKind{kicks, refuses, shares}[seed%3])
		for range 25 {
			h, other := w.hosts[w.random.IntN(len(w.hosts))], w.hosts[w.random.IntN(len(w.hosts))]
			switch is := w.random.IntN(2) == 0; w.random.IntN(10) {
			case 0:
				w.kill(h)
			case 1, 2, 3:
				w.kill(h)
				w.start(h)
			case 4:
				w.isolate(h, is)
			case 5:
				w.isolate(h, is)
				w.setGatewayReachable(h, !is)
			case 6:
				w.note("hosts %d and %d split: %v", h.n, other.n, is)
				w.split[pair(h, other)] = is
			case 7:
				w.setGatewayReachable(h, is)
			case 8:
				w.note("gateway off: %v", is)
				w.isOff, w.clients = is, nil
			case 9:
				h.inUse = is
				w.doubt(w.hosts...)
			}
			w.pass(time.Duration(w.random.Int64N(int64(50*time.Millisecond) << w.random.IntN(11))))
		}

		clear(w.split[:])
		w.isOff = false
		w.note("the network works")
		for _, h := range w.hosts {
			if h.noWay = false; h.machine == nil && (h.n == 0 || w.random.IntN(2) == 0) {
				w.start(h)
			} else if h.machine == nil {
				w.hangUp(h)
			}
		}

		w.pass(40 * time.Second)
		if w.dialler() == nil && w.pass(5*time.Minute, func() bool { return w.dialler() != nil }) > 0 && !w.hasDead() {
			w.fail("no host had the gateway 40 s after the last fault") // a longer back-off is allowed only while a host is down
		}
		w.wantCalm(w.await(0, nil))
	}
}

func (w *fixture) hasDead() bool {
	for _, h := range w.hosts {
		if h.machine == nil {
			return true
		}
	}
	return false
}

// A host that cannot reach the connected host does not take over while a third host can still reach it.
func TestWitnessKeepsTheDialler(t *testing.T) {
	for seed := range seeds.Few(t, 8) {
		w, first := running(t, seed, 3, kicks)
		w.split[pair(first, w.hosts[(first.n+1+int(seed%2))%3])] = true
		w.doubt(w.hosts...)
		if w.pass(5 * time.Minute); w.dialler() != first || w.accepted != 1 {
			w.fail("the gateway accepted %d connections, want only that of the first host", w.accepted)
		}
	}
}

// Two hosts that can reach the gateway but not each other must not keep disconnecting each other. The host whose
// device is in use gets the gateway.
func TestPartitionDoesNotFlap(t *testing.T) {
	for seed := range seeds.Few(t, 8) {
		w, first := running(t, seed, 2, kicks)
		used := w.hosts[seed%2]
		used.inUse = true
		w.isolate(first, true)
		if w.pass(10 * time.Minute); w.accepted > 14 {
			w.fail("the gateway accepted %d connections, want at most 14", w.accepted)
		}
		if w.pass(2*time.Second, func() bool { return w.dialler() == used }); w.dialler() != used {
			w.fail("host %d has a program, and not the gateway", used.n)
		}
		w.isolate(first, false)
		w.wantCalm(used)
	}
}

// A gateway keeps the connection of an isolated host, and refuses new ones. The other hosts must report that host
// as the cause, and it must resume when the network recovers.
func TestGatewayKeepsTheOldConnection(t *testing.T) {
	for seed := range seeds.Few(t, 8) {
		w, first := running(t, seed, 3, refuses)
		w.isolate(first, true)
		w.setGatewayReachable(first, false)
		w.doubt(w.hosts...)
		w.pass(15 * time.Second)

		publishing := 0
		for _, h := range w.hosts {
			if h != first && h.orders.Silent != first.id {
				w.fail("host %d reports %v as unresponsive, want %v", h.n, h.orders.Silent, first.id)
			}
			if h != first && h.orders.Publishes {
				publishing++
			}
		}

		w.isolate(first, false)
		w.setGatewayReachable(first, true)
		if w.wantCalm(first); publishing != 1 || w.accepted != 1 {
			w.fail("%d other hosts published the device, and the gateway has accepted %d connections", publishing, w.accepted)
		}
	}
}

// While the gateway is unreachable, the hosts take turns trying to connect. If it becomes reachable from only one
// of them, that host connects.
func TestAllTryInTurn(t *testing.T) {
	for seed := range seeds.Few(t, 8) {
		w, _ := running(t, seed, 4, kicks)
		for _, h := range w.hosts {
			w.setGatewayReachable(h, false)
		}
		w.pass(5 * time.Minute)
		lucky := w.hosts[seed%4]
		w.setGatewayReachable(lucky, true)
		w.await(2*time.Minute, nil)
		w.wantCalm(lucky)
	}
}

// A host reconnects within one retry interval after the gateway returns, regardless of timing and of whether links
// are metered.
func TestGatewayReturns(t *testing.T) {
	const pause = 5 * time.Second
	for _, cost := range []takeover.Cost{takeover.Free, takeover.Records, takeover.Rounds} {
		for hosts := 1; hosts <= 3; hosts++ {
			for off := 2 * time.Minute; off < 2*time.Minute+40*time.Second; off += 2 * time.Second {
				w, _ := running(t, seeds.One(t), hosts, kicks)
				w.cost, w.isOff, w.clients = cost, true, nil
				w.pass(off)
				w.isOff = false
				w.await(pause+time.Second, nil)
			}
		}
	}
}

// A long gateway outage causes little traffic on metered links, and a host still reconnects promptly afterwards.
func TestLongOutageOnAMeteredLine(t *testing.T) {
	for _, cost := range []takeover.Cost{takeover.Records, takeover.Rounds} {
		w, _ := running(t, seeds.One(t), 3, kicks)
		w.cost, w.isOff, w.clients = cost, true, nil
		w.pass(2 * time.Hour)
		w.kill(w.hosts[0])
		w.pass(10 * time.Minute)

		w.records, w.exchanges = 0, 0
		w.pass(time.Hour)
		if w.records > 20 || cost == takeover.Rounds && w.exchanges > 50 {
			w.fail("%d records and %d exchanges in an hour", w.records, w.exchanges)
		}
		if w.pass(10*time.Second, func() bool { return !w.asks() }); cost == takeover.Rounds && w.asks() {
			w.fail("the dead host is still asked")
		}

		w.isOff = false
		w.wantCalm(w.await(12*time.Second, nil))

		// The back-off is reset for the next outage, and a newly started host soon gets its turn to connect.
		w.setGatewayReachable(w.hosts[1], false)
		w.setGatewayReachable(w.hosts[2], false)
		before := w.records
		if w.pass(3 * time.Minute); w.records-before < 12 {
			w.fail("only %d records in the first minutes", w.records-before)
		}
		w.pass(time.Hour)
		w.start(w.hosts[0])
		w.wantCalm(w.await(time.Minute, nil))
	}
}

func (w *fixture) asks() bool {
	return slices.ContainsFunc(w.hosts, func(h *host) bool { return h.machine != nil && len(h.orders.Ask) > 0 })
}

func TestWhoMayTakeOver(t *testing.T) {
	only := func(ids ...identity.NodeID) registry.Nodes { return registry.Nodes{IDs: ids} }
	x, y := identity.NodeID{100}, identity.NodeID{101}
	allow := func(h *host, ids ...identity.NodeID) { h.rule.Allow, h.rule.AllowRead = only(ids...), only(ids...) }

	for name, row := range map[string]struct {
		rules func(first, second *host)
		may   bool
	}{
		"the same allow":   {func(a, b *host) { allow(a, x); allow(b, x) }, true},
		"a narrower allow": {func(a, b *host) { allow(a, x, y); allow(b, x) }, true},
		"a wider allow":    {func(a, b *host) { allow(a, x); allow(b, x, y) }, false},
		"no allow":         {func(a, b *host) { allow(a, x) }, false},
		"another allow":    {func(a, b *host) { allow(a, x); allow(b, y) }, false},
		"more readers":     {func(a, b *host) { allow(a, x); allow(b, x); b.rule.AllowRead = everybody }, false},
		"listed":           {func(a, b *host) { a.rule.Trusts = only(b.id) }, true},
		"not listed":       {func(a, b *host) { a.rule.Trusts = only(x) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t, seeds.One(t), 2, kicks)
			first, second := w.hosts[0], w.hosts[1]
			row.rules(first, second)
			w.start(first)
			w.await(3*time.Second, nil)
			w.start(second)
			w.wantCalm(first)
			if isBarred := second.orders.BarredBy.Node == first.id; isBarred == row.may {
				w.fail("the second host is barred = %v, want %v", isBarred, !row.may)
			}

			w.kill(first)
			if w.pass(2 * time.Minute); (w.dialler() == second) != row.may || !row.may && w.accepted != 1 {
				w.fail("the gateway accepted %d connections, want a takeover = %v", w.accepted, row.may)
			}
		})
	}
}

// A host ignores other hosts that it does not trust, or that use a different gateway address. It defers to a host
// that has the same gateway without standby.
func TestOtherHosts(t *testing.T) {
	self, other := identity.NodeID{1}, identity.NodeID{2}
	rule := registry.Standby{Name: "zwave", Address: "tcp://esp:23", Trusts: everybody, Allow: everybody, AllowRead: everybody}
	for name, row := range map[string]struct {
		change func(*takeover.Facts)
		dials  bool
	}{
		"trusted":         {func(*takeover.Facts) {}, false},
		"not trusted":     {func(f *takeover.Facts) { f.Rule.Trusts = registry.Nodes{IDs: []identity.NodeID{{3}}} }, true},
		"another address": {func(f *takeover.Facts) { f.Hosts[0].Address = "tcp://esp:24" }, true},
		"without standby": {func(f *takeover.Facts) { f.Hosts[0].Standby = registry.Standby{Address: rule.Address} }, false},
		"no host":         {func(f *takeover.Facts) { f.Hosts = nil }, true},
		"still starting":  {func(f *takeover.Facts) { f.Hosts, f.IsStarting = nil, true }, false},
		"the key is added to a rule with a connection": {func(f *takeover.Facts) { f.Hosts[0].Role, f.IsUp = registry.RoleWaiting, true }, true},
	} {
		f := takeover.Facts{Rule: rule, Hosts: []registry.StandbyHost{{Standby: rule, Node: other, IsAlive: true}}}
		f.Hosts[0].Role, f.Hosts[0].Term = registry.RoleConnected, 7
		row.change(&f)

		m, dials := takeover.New(self, 0), false
		for now := time.Duration(0); now < time.Minute; now += tick {
			o := m.Step(now, f)
			m.Responded(o.Round, other)
			dials = o.Dial != 0
			if dials && now < 2*time.Second && !f.IsUp {
				t.Fatalf("%s: the orders at %v are %+v, want no dial in the first 2s", name, now, o)
			}
			if !dials && f.IsUp {
				t.Fatalf("%s: the orders at %v are %+v, want the existing connection kept", name, now, o)
			}
		}
		if dials != row.dials {
			t.Errorf("%s: dials = %v, want %v", name, dials, row.dials)
		}
	}
}
