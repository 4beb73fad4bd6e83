package agent_test

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/seeds"
)

var (
	recoveryScenariosFlag = flag.String("recovery-scenes", "", "make TestRecoveryFigures measure these scenarios, separated by commas")
	recoveryOutageFlag    = flag.Duration("recovery-outage", 0, "replace the duration of each scenario's outages")
	recoveryWatchFlag     = flag.Duration("recovery-watch", 45*time.Second, "keep sending requests for this long after the hub's return")
	recoveryPatienceFlag  = flag.Duration("recovery-patience", fleetPatience, "give up waiting for a recovery after this time")
)

// recoveryScenario describes a hub that fails twice, and its sites. The zero value is a hub on an unlimited link that
// first stops and then crashes, each time for fleetDownTime. It has an idle session to each site.
type recoveryScenario struct {
	link          meshtest.Shape // conditions on the hub's link, applied a minute after all devices first respond
	siteLink      meshtest.Shape // conditions on each site's link, applied at the same time
	jitter        time.Duration  // the largest random delay of a packet
	hasDeadSites  bool           // half of the sites lose power before the first outage
	hasWebSockets bool           // the sites cannot use UDP
	movesSites    bool           // the sites get new public ports in each outage
	hasSecondHub  bool
	isRelayed     bool          // each site uses the device of the next one, and the hub uses none
	cutsLink      bool          // the hub keeps running, but loses its link
	heldFor       time.Duration // replaces fleetDownTime; the programs send a request as the outage begins
}

const mobileJitter = 100 * time.Millisecond

var (
	slowHubLink  = meshtest.Shape{Rate: fleetSlowRate, Queue: fleetQueue}
	farHubLink   = meshtest.Shape{Delay: 300*time.Millisecond - fleetDelay}
	slowSiteLink = meshtest.Shape{Rate: 64_000, Queue: 2 * time.Second}
)

var recoveryScenarios = map[string]recoveryScenario{
	"slow":           {link: slowHubLink},
	"slow-cut":       {link: slowHubLink, cutsLink: true, heldFor: 5 * time.Second},
	"slow-relayed":   {link: slowHubLink, isRelayed: true, heldFor: 5 * time.Second},
	"fast":           {},
	"far":            {link: farHubLink},
	"lossy":          {link: meshtest.Shape{Loss: 0.05}},
	"dead":           {hasDeadSites: true},
	"websocket":      {hasWebSockets: true},
	"moved":          {movesSites: true},
	"second-hub":     {hasSecondHub: true},
	"cut":            {cutsLink: true, heldFor: 14 * time.Second},
	"relayed":        {isRelayed: true, heldFor: 13 * time.Second},
	"far-cut":        {link: farHubLink, cutsLink: true, heldFor: 10 * time.Second},
	"long-cut":       {cutsLink: true, isRelayed: true, heldFor: 90 * time.Second},
	"jitter":         {jitter: mobileJitter},
	"jitter-cut":     {jitter: mobileJitter, cutsLink: true, heldFor: 12 * time.Second},
	"slow-sites":     {siteLink: slowSiteLink},
	"slow-sites-cut": {siteLink: slowSiteLink, cutsLink: true, heldFor: 11 * time.Second},
}

// recoveringFleet is the fleet of a recoveryScenario.
type recoveringFleet struct {
	*fleet
	scenario recoveryScenario
	hub      *fleetHost
	living   []*fleetHost // the sites that have power
	programs []*fleetProgram
	proxy    webSocketProxy
}

// newRecoveringFleet returns a fleet whose devices all respond.
func newRecoveringFleet(t *testing.T, seed uint64, sites int, scenario recoveryScenario) *recoveringFleet {
	network := meshtest.Link{Delay: fleetDelay, Jitter: scenario.jitter}
	f := &recoveringFleet{fleet: &fleet{clusterFixture: newSeededClusterFixture(t, network, seed)}, scenario: scenario}
	hub, site := hostSpec{isHub: true}, hostSpec{nat: meshtest.Symmetric}
	if scenario.hasWebSockets {
		hub.prepare = f.acceptWebSockets
		site.prepare = f.useOnlyWebSockets
	}

	f.hub = f.addServer(hub)
	if scenario.hasSecondHub {
		f.addServer(hub)
	}
	f.living = f.addSites(sites, site)

	if scenario.hasDeadSites {
		time.Sleep(15 * time.Second) // wait for the sites to publish their relays
		for _, dead := range f.living[sites/2:] {
			dead.cutPower()
		}
		f.living = f.living[:sites/2]
	}

	for i, owner := range f.living {
		consumer := f.hub
		if scenario.isRelayed {
			consumer = f.living[(i+1)%len(f.living)]
		}
		f.programs = append(f.programs, consumer.openDevices(owner)...)
	}
	f.await(time.Minute, "all devices to respond", askDevices(f.programs...))
	time.Sleep(time.Minute + time.Duration(seed%8)*700*time.Millisecond) // vary the start of the outage relative to the agents' timers

	f.hub.shape = scenario.link
	f.hub.link.Set(scenario.link)
	for _, site := range f.living {
		site.link.Set(scenario.siteLink)
	}
	return f
}

func (f *recoveringFleet) acceptWebSockets(hub *node) {
	hub.webSocket = func() mesh.WebSocket { return mesh.WebSocket{Listener: f.proxy.listen()} }
}

func (f *recoveringFleet) useOnlyWebSockets(site *node) {
	f.net.CutAddrs(site.addr, f.hub.addr)
	site.join = []string{webSocketURL}
	site.webSocket = func() mesh.WebSocket { return mesh.WebSocket{Dial: f.proxy.dial} }
}

// recoveryFigures holds the measurements for one outage. Durations are measured from the hub's return, and traffic
// from the start of the outage.
type recoveryFigures struct {
	back      time.Duration // time until all devices have responded
	missing   int           // number of devices that did not respond within -recovery-patience
	bytes     float64       // traffic per site until all devices have responded
	downBytes float64       // traffic per site while the hub is down, which the hub cannot pace
	agreed    time.Duration // time until all sites also list the hub as alive and agree with its device states
	allBytes  float64       // traffic per site until all sites agree with the hub
	slowest   time.Duration // longest response time of later requests, which shows whether sites stay connected
	lostPorts int           // number of programs that had to reopen their device
}

func (r recoveryFigures) String() string {
	return fmt.Sprintf("back %.2f s, %.0f kB (%.0f while down), %d missing; agreed %.0f s, %.0f kB; slowest request %.2f s; %d ports lost",
		r.back.Seconds(), r.bytes/1e3, r.downBytes/1e3, r.missing, r.agreed.Seconds(), r.allBytes/1e3, r.slowest.Seconds(), r.lostPorts)
}

// measureOutages measures two outages in a row, and reports each one.
func (f *recoveringFleet) measureOutages(report func(outage string, r recoveryFigures)) {
	if !f.scenario.cutsLink {
		report("stop", f.measureOutage(f.hub.shutDown, f.hub.powerOn))
		report("crash", f.measureOutage(f.hub.cutPower, f.hub.powerOn))
		return
	}
	for _, outage := range []string{"first cut", "second cut"} {
		report(outage, f.measureOutage(func() { f.hub.setLoss(1) }, func() { f.hub.setLoss(0) }))
	}
}

func (f *recoveringFleet) measureOutage(begin, end func()) (r recoveryFigures) {
	var opens []int32
	for _, p := range f.programs {
		opens = append(opens, p.opens.Load())
	}

	var returned time.Time
	var haveResponded func() bool
	r.downBytes = meanTraffic(f.living, func() {
		begin()
		haveResponded = askDevices(f.programs...)
		if f.scenario.movesSites {
			for _, site := range f.living {
				site.socket.(interface{ ResetRouter() }).ResetRouter()
			}
		}
		time.Sleep(cmp.Or(*recoveryOutageFlag, f.scenario.heldFor, fleetDownTime))
	})

	r.bytes = r.downBytes + meanTraffic(f.living, func() {
		end()
		returned = time.Now()
		r.back, _ = timeUntil(*recoveryPatienceFlag, haveResponded)
	})
	for _, p := range f.programs {
		if p.isWaiting() {
			r.missing++
		}
	}

	r.allBytes = r.bytes + meanTraffic(f.living, func() {
		time.Sleep(3 * time.Second) // an owner waits before it publishes that its device is in use
		for time.Since(returned) < *recoveryPatienceFlag {
			if _, ok := timeUntil(10*time.Second, f.agreesWithHub()); ok {
				return
			}
			r.slowest = max(r.slowest, f.timeRequests())
		}
	})
	r.agreed = time.Since(returned)

	for r.missing == 0 && time.Since(returned) < *recoveryWatchFlag {
		time.Sleep(15 * time.Second)
		r.slowest = max(r.slowest, f.timeRequests())
	}

	for i, p := range f.programs {
		if p.opens.Load() > opens[i] {
			r.lostPorts++
		}
	}
	return r
}

// timeRequests returns how long all devices take to respond, at most 30 s.
func (f *recoveringFleet) timeRequests() time.Duration {
	took, _ := timeUntil(30*time.Second, askDevices(f.programs...))
	return took
}

// agreesWithHub returns a function that reports whether all running sites have the same device states as the hub.
// To save time, a site that has matched once is not checked again.
func (f *recoveringFleet) agreesWithHub() func() bool {
	remaining := f.living
	isSame := func(a, b client.Device) bool { return a.Name == b.Name && a.State == b.State && a.Detail == b.Detail }
	return func() bool {
		want := f.hub.Devices()
		for ; len(remaining) > 0; remaining = remaining[1:] {
			site := remaining[0]
			if !site.HasListOf(f.hub.entryOf(f.hub).ID) || !slices.EqualFunc(site.Devices(), want, isSame) {
				return false
			}
		}
		return true
	}
}

// TestRecoveryFigures prints the figures of the scenarios in -recovery-scenes, for the number of sites in -fleet-sites.
// Without those flags, it checks the measurement itself with two sites.
func TestRecoveryFigures(t *testing.T) {
	if *recoveryScenariosFlag == "" {
		synctest.Test(t, checkRecoveryInstruments)
		return
	}

	seed, sites := seeds.One(t), cmp.Or(*fleetSitesFlag, 30)
	for name := range strings.SplitSeq(*recoveryScenariosFlag, ",") {
		scenario, isKnown := recoveryScenarios[name]
		if !isKnown {
			t.Fatalf("-recovery-scenes: there is no scenario %q; see recoveryScenarios", name)
		}
		synctest.Test(t, func(t *testing.T) {
			newRecoveringFleet(t, seed, sites, scenario).measureOutages(func(outage string, r recoveryFigures) {
				fmt.Printf("%s, %d sites, seed %d, %s: %v\n", name, sites, seed, outage, r)
			})
		})
	}
}

// checkRecoveryInstruments tests measureOutage itself. It must report no lost ports after a short link outage, and
// all ports as lost after a restart.
func checkRecoveryInstruments(t *testing.T) {
	f := newRecoveringFleet(t, seeds.One(t), 2, recoveryScenario{heldFor: 5 * time.Second})
	cut := f.measureOutage(func() { f.hub.setLoss(1) }, func() { f.hub.setLoss(0) })
	if cut.lostPorts != 0 || cut.missing != 0 || cut.bytes == 0 {
		t.Errorf("a short cut: got %v; want some traffic, and nothing missing or lost", cut)
	}
	if restart := f.measureOutage(f.hub.shutDown, f.hub.powerOn); restart.lostPorts != 2 {
		t.Errorf("a restart: got %v; want 2 ports lost", restart)
	}
}
