package radio

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestZWaveLate sends a command on each route at the start of a 60 s outage. The command must not be delivered
// when the network returns, or a door could unlock long after the user was told that it failed.
func TestZWaveLate(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	modules := nodejs.Modules(t)
	ways := append(zwaveWays(true), zwaveWays(false)...)
	network := openZWaveWays(t, modules, ways)
	driveZWaveWays(t, modules, ways, zwavetest.WritesWhenAsked)
	for _, way := range ways {
		way.driver.Ask(t, "on")
		way.driver.Await(t, 1)
	}

	mend := network.Cut(t, network.Host("edge"), lab.Drop)
	seen := make([]int, len(ways))
	for i, way := range ways {
		seen[i] = len(way.stick.Output.String())
		way.driver.Ask(t, "off")
	}
	lab.Pass(t, time.Minute)
	mend()

	for i, way := range ways {
		wait.For(t, "the fate of the command through "+way.String(), func() error {
			if strings.Contains(way.driver.Output.String(), "failed 1: ") {
				return nil
			}
			return way.driver.Alive()
		})

		asked := 2 // commands sent so far; a driver whose port was closed needs several attempts
		wait.For(t, "a good command through "+way.String(), func() error {
			switch output := way.driver.Output.String(); {
			case strings.Count(output, "write ") > 1:
				return nil
			case strings.Count(output, "write ")+strings.Count(output, "failed ") == asked:
				way.driver.Ask(t, "on")
				asked++
			}
			return fmt.Errorf("%d were asked for: %w", asked, way.driver.Alive())
		})

		since := way.stick.Output.String()[seen[i]:]
		if strings.Contains(since, switchOff) || !strings.Contains(since, switchOn) {
			t.Errorf("%v: want the stick to receive the new on command and not the stale off command, got:\n%s", way, since)
		}
	}
}

// The payloads of the switch commands, in hex: a length byte, then Binary Switch Set with a value and a duration.
const (
	switchOn  = "042501ffff"
	switchOff = "04250100ff"
)
