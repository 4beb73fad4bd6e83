package agent_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/seeds"
)

// inHubFleet runs test in virtual time with a new fleet that contains only a hub.
func inHubFleet(t *testing.T, test func(t *testing.T, f *fleet, hub *fleetHost)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, seeds.One(t))
		test(t, f, f.addServer(hostSpec{isHub: true}))
	})
}

// entryOf returns the entry for other in h's member list. It causes no network traffic.
func (h *fleetHost) entryOf(other *fleetHost) client.Node {
	for _, n := range h.Nodes() {
		if n.Name == other.name {
			return n
		}
	}
	return client.Node{}
}

// wantOnlyHubBlamed checks that a site whose hub is off reports only the hub as a problem. The distant members
// must be listed as uncertain, and must not be reported as lost.
func (h *fleetHost) wantOnlyHubBlamed(hub *fleetHost, distant ...*fleetHost) {
	h.t.Helper()
	if s := statusOf(h.node); len(s.Problems) != 1 || !strings.Contains(s.Problems[0], hub.name) {
		h.t.Errorf("%s has the problems %s; want one, for the hub", h.name, describe(s))
	}
	for _, other := range distant {
		if n := h.entryOf(other); n.State != client.NodeKnown || !n.Uncertain {
			h.t.Errorf("%s has %+v; want it known and uncertain", h.name, n)
		}
	}
	h.wantNoneAccused(distant...)
}

func (h *fleetHost) wantNoneAccused(others ...*fleetHost) {
	h.t.Helper()
	for _, e := range h.Events(0) {
		if e.Kind == client.EventLost && slices.ContainsFunc(others, func(o *fleetHost) bool { return strings.Contains(e.Text, o.name) }) {
			h.t.Errorf("%s has the event %q, want no other site reported as lost", h.name, e.Text)
		}
	}
}

func (f *fleet) awaitNoProblems(limit time.Duration) {
	f.t.Helper()
	for _, h := range slices.Concat(f.servers, f.sites) {
		if _, ok := timeUntil(limit, func() bool { return len(problems(h.node)) == 0 }); !ok {
			f.t.Errorf("%s still has the problems %q", h.name, problems(h.node))
		}
	}
}

func TestHubOffKeepsSessions(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
		cone := f.addSites(2, hostSpec{nat: meshtest.Cone})
		local := f.addSites(2, hostSpec{nat: meshtest.Symmetric, prepare: func(n *node) { n.nat.LAN = "plant" }})
		lasting := slices.Concat(cone[0].openDevices(cone[1]), local[0].openDevices(local[1]))
		relayed := local[1].openDevices(cone[0])
		f.await(10*time.Second, "the devices", askDevices(slices.Concat(lasting, relayed)...))
		time.Sleep(30 * time.Second)

		hub.cutPower()
		hasRelayedResponded := askDevices(relayed...)
		for range 24 {
			f.await(time.Second, "the local and the direct session", askDevices(lasting...))
			time.Sleep(5 * time.Second)
		}

		for i := range 2 {
			cone[i].wantOnlyHubBlamed(hub, local...)
			local[i].wantOnlyHubBlamed(hub, cone...)
		}
		if hasRelayedResponded() {
			t.Error("the relayed device responded while the hub was off, want no response")
		}

		hub.powerOn()
		f.await(time.Minute, "the relayed session", hasRelayedResponded)
		f.awaitNoProblems(time.Minute)
		for _, site := range f.sites {
			site.wantNoneAccused(f.sites...)
		}
		for _, p := range lasting {
			if opens := p.opens.Load(); opens != 1 {
				t.Errorf("%s was opened %d times, want 1", p.device, opens)
			}
		}
	})
}

func TestHubOffWhileSiteRestarts(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
		sites := f.addSites(4, hostSpec{nat: meshtest.Symmetric})
		f.meet() // a host saves only the members that it has been connected to
		time.Sleep(fleetSettleTime)

		hub.shutDown()
		time.Sleep(10 * time.Second)
		sites[0].shutDown()
		sites[0].powerOn()
		time.Sleep(90 * time.Second)
		sites[0].wantOnlyHubBlamed(hub, sites[1:]...)
		sites[3].wantOnlyHubBlamed(hub, sites[:3]...)

		hub.powerOn()
		f.await(time.Minute, "the devices", askDevices(slices.Concat(sites[0].openDevices(sites[1]), sites[2].openDevices(sites[0]))...))
		f.awaitNoProblems(time.Minute)
		for _, site := range sites {
			site.wantNoneAccused(sites...)
		}
	})
}

func TestHubNotes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, seeds.One(t))
		server := f.addServer(hostSpec{})
		hasNote := func(h *fleetHost) bool { return says(h.node, string(problem.NoteHub)) }
		f.addSites(7, hostSpec{nat: meshtest.Symmetric})
		time.Sleep(15 * time.Second)
		if hasNote(server) {
			t.Error("the server suggests a hub while it relays for 7 members, want no note below 8")
		}

		last := f.addSite(hostSpec{nat: meshtest.Symmetric})
		wantSays(t, server.node, string(problem.NoteHub), "8 members", "mesh.hub: true")

		last.spec.configure = func(c *configs.Config) { c.Cluster.Join = nil }
		last.ReloadNow()
		server.shutDown()
		server.spec.isHub = true
		server.powerOn()
		wantSays(t, last.node, string(problem.NoteHub), "add "+server.addr.String()+" to cluster.join")

		last.spec.configure = func(c *configs.Config) { c.Cluster.Join = []string{server.addr.String()} }
		last.ReloadNow()
		for i, site := range f.sites {
			other := f.sites[(i+1)%len(f.sites)]
			f.await(time.Minute, site.name+" to follow the hub", func() bool { return site.entryOf(other).Distant })
		}
		if hasNote(server) || slices.ContainsFunc(f.sites, hasNote) {
			t.Error("a host still shows the hub note after all sites follow the hub")
		}
	})
}

func TestHubOnlySessionsMakePartners(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, _ *fleetHost) {
		a, b := f.addSite(hostSpec{nat: meshtest.Cone}), f.addSite(hostSpec{nat: meshtest.Cone})
		areDistant := func() bool { return a.entryOf(b).Distant && b.entryOf(a).Distant }
		f.await(10*time.Second, "both to follow the hub", areDistant)

		for _, protocol := range []string{"registry/1", reachability.WitnessProtocol} {
			conn, err := a.OpenStream(t.Context(), a.entryOf(b).ID, protocol)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := conn.Write([]byte{0}); err != nil {
				t.Error(err)
			}

			time.Sleep(2 * time.Second)
			if !areDistant() {
				t.Errorf("a site is no longer distant after opening a %s stream, want both to stay distant", protocol)
			}
			conn.Close()
		}

		f.await(5*time.Second, "the device", askDevices(a.openDevices(b)...))
		time.Sleep(2 * time.Minute)
		if a.entryOf(b).Distant || b.entryOf(a).Distant {
			t.Error("a site is listed as distant during an idle session, want both to be partners")
		}

		a.closeDevices()
		f.await(90*time.Second, "the partnership to end", areDistant)
	})
}

// Two sites share a gateway with standby, and a program at a third site uses it. When the active host crashes, the
// standby host must take over and keep the gateway, whether or not the hub is running.
func TestHubWithStandby(t *testing.T) {
	for _, row := range []struct {
		name     string
		nat      meshtest.NATKind
		isHubOff bool
	}{{"hub on", meshtest.Symmetric, false}, {"hub off", meshtest.Cone, true}} {
		if !scope.HasCase(t, row.isHubOff) {
			continue
		}
		t.Run(row.name, func(t *testing.T) {
			inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
				standby := addStandbySites(f, row.nat)
				first := standby.awaitDialler(15*time.Second, nil)
				program := standby.poll(standby.desk, "zwave")
				time.Sleep(30 * time.Second)

				if row.isHubOff {
					hub.cutPower()
				}
				time.Sleep(70 * time.Second)
				program.wantAnswer(time.Second)
				standby.wantConnections(1)

				first.crash()
				program.wantAnswer(10 * time.Second)
				second := standby.awaitDialler(30*time.Second, first)

				if row.isHubOff {
					hub.powerOn()
				}
				standby.start(first)
				time.Sleep(30 * time.Second)
				program.wantAnswer(time.Second)
				standby.wantConnections(2)
				if standby.dialler() != second {
					t.Errorf("%s has not kept the gateway: %+v", second.name, standby.desk.Devices())
				}
			})
		})
	}
}

func TestHubWithStandbyAtFullSize(t *testing.T) { TestHubWithStandby(t) }

// When the hub fails, the standby hosts cannot reach each other, so both connect to the gateway. After the hub
// returns, they must stop competing for it.
func TestHubOffSeparatesStandbyHosts(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
		standby := addStandbySites(f, meshtest.Symmetric)
		standby.awaitDialler(15*time.Second, nil)
		time.Sleep(30 * time.Second)

		hub.cutPower()
		time.Sleep(2 * time.Minute)
		if standby.gateway.connections() == 1 {
			t.Error("the standby host has not taken over")
		}

		hub.powerOn()
		time.Sleep(30 * time.Second)
		program, connections := standby.poll(standby.desk, "zwave"), standby.gateway.connections()
		time.Sleep(time.Minute)
		program.wantAnswer(time.Second)
		standby.wantConnections(connections)
		f.awaitNoProblems(time.Minute)
	})
}

func addStandbySites(f *fleet, nat meshtest.NATKind) *standbyFixture {
	standby := &standbyFixture{clusterFixture: f.clusterFixture, gateway: &echoGateway{cut: map[string]time.Time{}}}
	standby.desk = f.addSite(hostSpec{nat: nat, configure: func(c *configs.Config) { c.Devices.Rules = nil }}).node
	for _, site := range f.addSites(2, hostSpec{
		nat:     nat,
		prepare: func(n *node) { n.dial = standby.gateway.dialFrom(n.name) },
		configure: func(c *configs.Config) {
			c.Devices.Rules = []configs.Rule{{Connect: gatewayAddress, Name: "zwave", Standby: []string{"true"}}}
		},
	}) {
		standby.hosts = append(standby.hosts, site.node)
	}
	return standby
}
