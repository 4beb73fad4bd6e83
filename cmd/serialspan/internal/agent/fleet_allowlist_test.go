package agent_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/tests/scope"
)

// Metered sites that allow only their hub must idle as cheaply as any others, also after a refused site has changed.
// A site must still learn of a member as soon as it allows it.
func TestAllowlistCostsNothingWhileIdle(t *testing.T) {
	idleFor := 10 * time.Minute
	if scope.IsFullSize(t) {
		idleFor = 30 * time.Minute
	}

	synctest.Test(t, func(t *testing.T) {
		f := newCostFleet(t, 3, "allowlist,metered,unused")
		site, other := f.sites[0], f.sites[1]
		other.shutDown()
		other.powerOn()
		time.Sleep(3 * time.Minute)

		if got := f.idle(idleFor); got.megabytesPerDay() > 1 {
			t.Errorf("an idle site uses %v, want at most 1 MB a day", got)
		}
		if got := site.stateOf(other); got != "" {
			t.Errorf("a site lists a refused site as %q, want it unlisted", got)
		}

		allowed := []string{f.hub.entryOf(f.hub).ID.String(), f.hub.entryOf(other).ID.String()}
		site.spec.configure = func(c *configs.Config) { c.Cluster.Admission, c.Cluster.Allow = "allowlist", allowed }
		site.ReloadNow()
		f.await(30*time.Second, "the newly allowed site", func() bool { return site.stateOf(other) == client.NodeAlive })
	})
}

func TestAllowlistCostsNothingWhileIdleAtFullSize(t *testing.T) {
	TestAllowlistCostsNothingWhileIdle(t)
}
