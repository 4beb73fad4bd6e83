package agent_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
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
