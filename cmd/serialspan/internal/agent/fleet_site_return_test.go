package agent_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/seeds"
)

// In a fleet large enough for paced reconnections, one site loses its link until it is marked offline. Once the
// hub reaches it again, the other sites must list it as alive without waiting for the periodic resync. The limit
// allows the hub and the site one second each to refute the gossip that they are dead.
func TestReturnedSiteIsAnnouncedAtFullSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRecoveringFleet(t, seeds.One(t), pacedSites, recoveryScenario{})
		site, observer := f.sites[0], f.sites[1]
		site.setLoss(1)
		f.await(fleetPatience, "the site to count as offline", func() bool { return observer.stateOf(site) == client.NodeDead })
		time.Sleep(10 * time.Second)

		site.setLoss(0)
		f.await(time.Minute, "the hub to reach the site", func() bool { return f.hub.stateOf(site) == client.NodeAlive })
		took := f.await(time.Minute, "the other site to learn of it", func() bool { return observer.stateOf(site) == client.NodeAlive })
		if took > 2500*time.Millisecond {
			t.Errorf("the other site listed it as alive %v after the hub, want at most 2.5 s", took)
		}
	})
}
