package radio

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestZWaveAssist cuts off the sticks' host while Z-Wave JS writes continuously through ESPHome, a PTY and TCP.
// With "assist: zwave", a 20 s cut must cause no failed command and no stick reset. Like newer hardware, the
// sticks acknowledge the initial soft reset with an ACK whose high nibble is random.
//
// Two effects are tolerated. A read whose report is in flight when the cut begins times out after 1 s, and Z-Wave
// JS later treats the report as unsolicited. After a 30 s cut, Z-Wave JS resets the stick if a command's callback
// was in flight, and that command can fail.
//
// SERIALSPAN_ZWAVE_TABLE=1 reproduces the table in docs/performance.md, which takes six minutes: three cuts each
// of 1, 5, 20 and 30 s, with and without the assist.
func TestZWaveAssist(t *testing.T) {
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	modules := nodejs.Modules(t)
	cuts, times, ways := []time.Duration{20 * time.Second}, 1, zwaveWays(true)
	if os.Getenv("SERIALSPAN_ZWAVE_TABLE") != "" {
		cuts, times, ways = []time.Duration{time.Second, 5 * time.Second, 20 * time.Second, 30 * time.Second}, 3, append(ways, zwaveWays(false)...)
	}

	t.Setenv("STICK_SPOILS_ACK", "1")
	network := openZWaveWays(t, modules, ways)
	driveZWaveWays(t, modules, ways, zwavetest.WritesAlways)

	table := make([]string, len(ways))
	for _, length := range cuts {
		sums := make([]zwaveCut, len(ways))
		for range times {
			for _, way := range ways {
				way.driver.Await(t, 2)
			}
			for i, got := range cutZWaveWays(t, network, ways, length) {
				t.Logf("%v, %v: %d commands failed, %d reads late, %d resets, a good command after %v", ways[i], length, got.failed, got.late, got.resets, got.back)
				hasMissedCallback := length >= 30*time.Second && got.resets != 0
				isTolerated := hasMissedCallback && got.failed == 1
				if ways[i].assist && got.failed != 0 && !isTolerated {
					t.Errorf("%v: %d commands failed in a cut of %v, want none", ways[i], got.failed, length)
				}
				if ways[i].assist && got.resets != 0 && !hasMissedCallback {
					t.Errorf("%v: %d stick resets in a cut of %v, want none", ways[i], got.resets, length)
				}
				sums[i].failed += got.failed
				sums[i].resets += got.resets
				sums[i].back = max(sums[i].back, got.back)
			}
		}
		for i, sum := range sums {
			table[i] += fmt.Sprintf(" %d, %d, %.1f s |", sum.failed, sum.resets, sum.back.Seconds())
		}
	}

	t.Logf("%d cuts each of %v: commands failed, resets of the stick, the longest time to a good command", times, cuts)
	for i, way := range ways {
		t.Logf("| %v |%s", way, table[i])
		if !strings.Contains(way.stick.Output.String(), "spoiled ") {
			t.Errorf("%v: the stick has sent no ACK with a random upper half", way)
		}
		if way.assist {
			way.driver.Stop(t)
		}
	}
}

// cutZWaveWays cuts the sticks' host off and waits until each program has written again.
func cutZWaveWays(t *testing.T, network *lab.Network, ways []*zwaveWay, length time.Duration) []zwaveCut {
	t.Helper()
	all, seen, said := make([]zwaveCut, len(ways)), make([]int, len(ways)), make([]int, len(ways))
	for i, way := range ways {
		seen[i], said[i] = len(way.stick.Output.String()), len(way.driver.Output.String())
	}

	mending := network.CutOff(t, network.Host("edge"), lab.Drop, length)
	written := make([]int, len(ways))
	for i, way := range ways {
		written[i] = strings.Count(way.driver.Output.String(), "write ")
	}

	wait.For(t, "a good command of each program", func() error {
		var missing error
		for i, way := range ways {
			switch output := way.driver.Output.String(); {
			case all[i].length != 0:
			case strings.Count(output, "write ") == written[i]:
				missing = fmt.Errorf("no successful write on %v: %w", way, way.driver.Alive())
			default:
				all[i] = zwaveCut{
					length: length, back: time.Since(mending),
					late:   strings.Count(output[said[i]:], "device has undefined\n"),
					resets: strings.Count(way.stick.Output.String()[seen[i]:], "host "+zwavetest.SoftReset),
				}
				all[i].failed = strings.Count(output[said[i]:], "failed ") - all[i].late
			}
		}
		return missing
	})
	return all
}
