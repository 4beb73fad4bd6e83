package agent_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/tests/seeds"
)

// pacedSites is the minimum number of sites at which a hub paces reconnections.
const pacedSites = 16

// A hub fails twice. All devices must respond again in time and keep responding, all registries must agree, and held
// sessions must survive. Without pacing, the slow link needs 15 s or more.
//
// The test does not limit the traffic, because the hub cannot control what sites send while it is down.
func TestHubRecoversAtFullSize(t *testing.T) {
	for _, row := range []struct {
		scenario string
		sites    int
		maxBack  time.Duration
	}{
		{"slow", 30, 12 * time.Second},
		{"fast", pacedSites, 3 * time.Second},
		{"cut", pacedSites, 3 * time.Second},
	} {
		t.Run(row.scenario, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				scenario := recoveryScenarios[row.scenario]
				newRecoveringFleet(t, seeds.One(t), row.sites, scenario).measureOutages(func(outage string, r recoveryFigures) {
					t.Logf("%s: %v", outage, r)
					if r.back > row.maxBack || r.agreed > 2*time.Minute || r.slowest > 5*time.Second {
						t.Errorf("%s: got %v; want back in %v, agreed in 120 s, and requests in 5 s", outage, r, row.maxBack)
					}
					if scenario.cutsLink && r.lostPorts > 0 {
						t.Errorf("%s: got %v; want no port lost", outage, r)
					}
				})
			})
		})
	}
}
