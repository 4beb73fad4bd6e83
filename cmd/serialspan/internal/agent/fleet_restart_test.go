package agent_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// One site loses power and another shuts down cleanly. The remaining hosts must report only the first site as a
// problem, both before and after they restart.
func TestFailedSiteOutlastsARestart(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
		sites := f.addSites(3, hostSpec{nat: meshtest.Cone})
		time.Sleep(30 * time.Second)

		sites[0].cutPower()
		sites[1].shutDown()
		time.Sleep(2 * time.Minute)

		for _, h := range []*fleetHost{hub, sites[2]} {
			onlyProblem(t, h.node, problem.NodeOffline, "site0", "device0")
			h.shutDown()
			h.powerOn()
			time.Sleep(130 * time.Second)
			onlyProblem(t, h.node, problem.NodeOffline, "site0", "device0")
		}

		sites[0].powerOn()
		sites[1].powerOn()
		f.awaitNoProblems(time.Minute)
	})
}

// The sites of a hub with many members must not announce that their devices are free while it restarts. Otherwise each
// site's traffic grows with the cluster, and is 42 kB here. They must also learn that their sessions have ended, or
// they search for the hub at the highest rate.
func TestHubRestartAnnouncesNoDevicesAtFullSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newCostFleet(t, pacedSites, "")
		if cost := f.restart(f.hub.shutDown, 0); cost.bytes > 35e3 {
			t.Errorf("a restart costs %v, want at most 35 kB", cost)
		}

		f.hub.shutDown()
		f.hub.programs = nil
		f.hub.powerOn()
		f.await(time.Minute, "the unused device to be listed as free", func() bool {
			return f.sites[0].deviceOf(f.sites[1]).State == registry.StateAvailable
		})
	})
}
