package agent_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/seeds"
)

var (
	fleetSitesFlag = flag.Int("fleet-sites", 0, "make TestFleetFigures measure this many sites, at least 5")
	fleetHubFlag   = flag.Bool("fleet-hub", true, "set mesh.hub on their server")
	fleetMetFlag   = flag.Bool("fleet-met", false, "connect each pair of those sites first")
)

const (
	fleetSettleTime = 90 * time.Second // members keep updating their records for a minute after startup
	fleetWatchTime  = 4 * time.Minute  // twice the lifetime of a WireGuard session key
	fleetDownTime   = 20 * time.Second // how long the server stays down during a restart
	fleetSlowRate   = 500_000          // bit/s
	fleetPollTime   = 3 * time.Second  // how long a poll keeps the device open
)

// measuredFleet has one server with an idle session to each site. All sites are behind symmetric NAT.
// Each measurement expects a settled fleet, and leaves all hosts running.
type measuredFleet struct {
	*fleet
	server   *fleetHost
	metered  *fleetHost
	ordinary []*fleetHost // per-site results are averaged over these sites
	failing  []*fleetHost // three sites that lose their link or power in some measurements
}

// newMeasuredFleet starts a server and the given number of sites, and waits for the startup traffic to end.
func newMeasuredFleet(t *testing.T, seed uint64, sites int, server hostSpec) *measuredFleet {
	if sites < 5 {
		t.Fatalf("cannot measure %d sites; use at least 5", sites)
	}
	f := &measuredFleet{fleet: newFleet(t, seed)}
	f.server = f.addServer(server)
	f.metered = f.addSite(hostSpec{nat: meshtest.Symmetric, isMetered: true})
	f.ordinary = f.addSites(sites-4, hostSpec{nat: meshtest.Symmetric})
	f.failing = f.addSites(3, hostSpec{nat: meshtest.Symmetric})
	f.server.openDevices(f.sites...)
	f.settle()
	return f
}

// settle waits until all devices respond, and then for the traffic of the last disturbance to end.
func (f *measuredFleet) settle() {
	f.t.Helper()
	f.await(fleetPatience, "all devices to respond", askDevices(f.server.programs...))
	time.Sleep(fleetSettleTime)
}

// measureIdle returns the mean traffic of an idle site in bytes per second.
func (f *measuredFleet) measureIdle() float64 {
	return meanTraffic(f.ordinary, func() { time.Sleep(fleetWatchTime) }) / fleetWatchTime.Seconds()
}

// measureFlapping returns the mean traffic per site, in bytes, over four minutes in which three other sites flap.
// Their links are alternately down and up for one minute, staggered by 20 s.
func (f *measuredFleet) measureFlapping() float64 {
	return meanTraffic(f.ordinary, func() {
		for _, loss := range []float64{1, 0, 1, 0} {
			for _, site := range f.failing {
				site.setLoss(loss)
				time.Sleep(20 * time.Second)
			}
		}
	})
}

// measureMetered returns the metered site's traffic in bytes per day, extrapolated from the first four minutes
// after three other sites lose power.
func (f *measuredFleet) measureMetered() float64 {
	for _, site := range f.failing {
		site.cutPower()
		defer site.powerOn()
	}
	return meanTraffic([]*fleetHost{f.metered}, func() { time.Sleep(fleetWatchTime) }) * 24 / fleetWatchTime.Hours()
}

// measureOffline cuts a site's power and returns how long the server takes to mark it as dead. It gives up after
// fleetPatience.
func (f *measuredFleet) measureOffline() time.Duration {
	site, began := f.failing[0], time.Now()
	site.cutPower()
	defer site.powerOn()
	timeUntil(fleetPatience-time.Since(began), func() bool { return f.server.stateOf(site) == client.NodeDead })
	return time.Since(began)
}

// minutesOfPolling returns the number of minutes for which measurePolling counts traffic.
//
// About every 15 minutes, each host compares its secrets with a random member. That costs each of the two hosts
// about 14 kB. These comparisons are a quarter of a polled site's traffic. The mean is steady only if the sample
// contains many of them, so a small fleet is watched for longer.
func (f *measuredFleet) minutesOfPolling() int {
	const siteMinutes = 120 // the size of the sample, summed over the ordinary sites
	return max(int(fleetWatchTime/time.Minute), siteMinutes/len(f.ordinary))
}

// measurePolling replaces the server's idle sessions with one poll a minute of each site. It returns the bytes
// per second of an ordinary site, and the bytes per day of the metered site.
func (f *measuredFleet) measurePolling() (polled, metered float64) {
	f.server.closeDevices()
	for range 2 { // warm up, because the first poll of a device is announced to all members
		f.server.pollForAMinute(f.sites)
	}

	minutes := f.minutesOfPolling()
	metered = meanTraffic([]*fleetHost{f.metered}, func() {
		polled = meanTraffic(f.ordinary, func() {
			for range minutes {
				f.server.pollForAMinute(f.sites)
			}
		})
	})

	f.server.openDevices(f.sites...)
	watched := time.Duration(minutes) * time.Minute
	return polled / watched.Seconds(), metered * 24 / watched.Hours()
}

// measureRestart calls stop and then restarts the server. It returns the mean traffic per site and the time from
// the restart until all devices respond, capped at fleetPatience. Traffic is counted from the stop until all
// devices respond, or until one minute after the restart if that is later.
func (f *measuredFleet) measureRestart(stop func()) (bytes float64, back time.Duration) {
	bytes = meanTraffic(f.ordinary, func() {
		stop()
		time.Sleep(fleetDownTime)
		f.server.powerOn()
		began := time.Now()
		back, _ = timeUntil(fleetPatience, askDevices(f.server.programs...))
		time.Sleep(time.Minute - back)

		// Check a second time, because an overloaded link can collapse after each device has responded once.
		haveResponded := askDevices(f.server.programs...)
		if _, ok := timeUntil(10*time.Second, haveResponded); !ok {
			timeUntil(fleetPatience-time.Since(began), haveResponded)
			back = min(time.Since(began), fleetPatience)
		}
	})
	return bytes, back
}

// measureSlowRestart is measureRestart with the server on a slow link.
func (f *measuredFleet) measureSlowRestart(stop func()) (bytes float64, back time.Duration) {
	f.server.limitRate(fleetSlowRate)
	defer f.server.limitRate(0)
	return f.measureRestart(stop)
}

// fleetFigure is one measured result. Its JSON keys match those of the sample type in tests/bench.
type fleetFigure struct {
	Measure string  `json:"measure"`
	Value   float64 `json:"value"`
	Unit    string  `json:"unit"`
}

// measureAll runs all measurements and reports each result as soon as it is available. The restarts run last,
// because they tear down the existing paths between sites.
func (f *measuredFleet) measureAll(report func(fleetFigure)) {
	report(fleetFigure{"idle", f.measureIdle(), "B/s"})
	report(fleetFigure{"metered_per_day", f.measureMetered(), "B"})

	f.settle()
	report(fleetFigure{"flapping", f.measureFlapping(), "B"})

	f.settle()
	report(fleetFigure{"offline", f.measureOffline().Seconds(), "s"})

	f.settle()
	polled, metered := f.measurePolling()
	report(fleetFigure{"polling", polled, "B/s"})
	report(fleetFigure{"polling_metered_per_day", metered, "B"})

	f.settle()
	bytes, back := f.measureRestart(f.server.shutDown)
	report(fleetFigure{"restart", bytes, "B"})
	report(fleetFigure{"restart_back", back.Seconds(), "s"})

	bytes, back = f.measureSlowRestart(f.server.shutDown)
	report(fleetFigure{"slow_restart", bytes, "B"})
	report(fleetFigure{"slow_restart_back", back.Seconds(), "s"})

	f.settle()
	bytes, back = f.measureSlowRestart(f.server.cutPower)
	report(fleetFigure{"slow_crash", bytes, "B"})
	report(fleetFigure{"slow_crash_back", back.Seconds(), "s"})
}

// TestFleetFigures prints the results for `make bench PARTS=Fleet` as JSON lines. Without -fleet-sites, it only
// checks that fault injection, traffic counting and rate limiting work.
func TestFleetFigures(t *testing.T) {
	if *fleetSitesFlag == 0 {
		synctest.Test(t, checkFleetInstruments)
		return
	}

	synctest.Test(t, func(t *testing.T) {
		f := newMeasuredFleet(t, seeds.One(t), *fleetSitesFlag, hostSpec{isHub: *fleetHubFlag})
		if *fleetMetFlag {
			f.meet()
			f.settle()
		}

		f.measureAll(func(figure fleetFigure) {
			line, err := json.Marshal(figure)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Printf("%s\n", line)
		})
	})
}

func checkFleetInstruments(t *testing.T) {
	f := newFleet(t, seeds.One(t))
	server, site := f.addServer(hostSpec{}), f.addSite(hostSpec{nat: meshtest.Cone})
	programs := server.openDevices(site)
	f.await(10*time.Second, "the device to respond", askDevices(programs...))

	for _, fault := range []struct {
		name       string
		begin, end func()
	}{
		{"a lost link", func() { site.setLoss(1) }, func() { site.setLoss(0) }},
		{"a power cut", site.cutPower, site.powerOn},
		{"a stop of the server", server.shutDown, server.powerOn},
	} {
		fault.begin()
		haveResponded := askDevices(programs...)
		if _, ok := timeUntil(5*time.Second, haveResponded); ok {
			t.Errorf("the device responds during %s", fault.name)
		}

		fault.end()
		f.await(time.Minute, "a response after "+fault.name, haveResponded)
	}

	server.closeDevices()
	server.limitRate(fleetSlowRate)
	const echoed = 64 << 10 // the number of bytes that roundTrip sends
	began := time.Now()
	if bytes := meanTraffic(f.sites, func() { server.roundTrip(t, site.device) }); bytes < 2*echoed || bytes > 4*echoed {
		t.Errorf("an echo of %d bytes was counted as %.0f bytes of traffic, want 2 to 4 times its size", echoed, bytes)
	}
	if took := time.Since(began); took < 8*echoed*time.Second/fleetSlowRate {
		t.Errorf("an echo of %d bytes at %d bit/s took %v, want at least %v", echoed, fleetSlowRate, took, 8*echoed*time.Second/fleetSlowRate)
	}
}
