package radio

import (
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
	"github.com/serialspan/serialspan/tests/internal/zigbeetest"
)

// TestSlowRestartOfTheSticksAgent stops that agent for longer than a quick reboot takes. The sticks keep their power, so
// no hang-up makes zigbee-herdsman or Z-Wave JS start again, and they must recover by themselves.
func TestSlowRestartOfTheSticksAgent(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "nft")
	restart := func(t *testing.T, owner *lab.Agent) {
		owner.Stop()
		lab.Pass(t, 12*time.Second)
		owner.Start()
		owner.WaitControl()
	}

	t.Run("Zigbee", func(t *testing.T) {
		t.Parallel()
		nodejs.ZigbeeModules(t)
		const silabs, ti = zigbeestick.SiliconLabs, zigbeestick.TI
		ways := slices.Concat(zigbeetest.Ways(silabs, 0, "pty"), zigbeetest.Ways(silabs, 5, "pty", "pty+"), zigbeetest.Ways(ti, 5, "pty"))
		program := releases.ProgramUnderTest(t)
		b := zigbeetest.NewFixture(t, program, program, ways)

		from := zigbeestick.Now()
		restart(t, b.Owner)
		until := b.Settle(t)
		for i, way := range ways {
			var cost zigbeetest.Cost
			cost.Add(b.Timeline(i), from, until)
			t.Logf("%v\n%s\n%v", way, zigbeetest.Columns, cost)
			if cost.Doubled > 0 || (way.Chip == ti && cost.Restarts > 0) {
				t.Errorf("route %v: want nothing doubled, and no restart with a TI stick, which needs no acknowledgements", way)
			}
		}
	})

	t.Run("Z-Wave", func(t *testing.T) {
		t.Parallel()
		h := newZWaveHouse(t, zwaveWay{}, zwaveWay{assist: true})
		restart(t, h.owner)
		h.wantRecovery("the restart")
	})
}
