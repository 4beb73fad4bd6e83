package agent_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/tests/seeds"
)

// A hub with 20 sites fails twice. All devices must respond again in time and keep responding, all registries must
// agree, and held sessions must survive.
func TestHubRecoversAtFullSize(t *testing.T) {
	for _, row := range []struct {
		scene    string
		maxBack  time.Duration
		maxBytes float64 // per site, including its retries during the outage; 0 means no limit
	}{
		{"slow", 10 * time.Second, 80e3},
		{"fast", 3 * time.Second, 0},
		{"cut", 3 * time.Second, 0},
	} {
		t.Run(row.scene, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				scene := recoveryScenes[row.scene]
				newRecoveringFleet(t, seeds.One(t), 20, scene).measureOutages(func(outage string, r recoveryFigures) {
					if r.back > row.maxBack || r.agreed > time.Minute || r.slowest > 5*time.Second {
						t.Errorf("%s: got %v; want back in %v, agreed in 60 s, and requests in 5 s", outage, r, row.maxBack)
					}
					if row.maxBytes > 0 && r.bytes > row.maxBytes {
						t.Errorf("%s: got %v; want at most %.0f bytes until back", outage, r, row.maxBytes)
					}
					if scene.cutsLink && r.lostPorts > 0 {
						t.Errorf("%s: got %v; want no port lost", outage, r)
					}
				})
			})
		})
	}
}
