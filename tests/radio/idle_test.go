package radio

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
	"github.com/serialspan/serialspan/tests/internal/zigbeetest"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/seeds"
)

// TestIdleZWave lets Z-Wave JS send one command a minute on each route, while the agents' hosts are busy.
// No command may be dropped, and no stick reset.
func TestIdleZWave(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	modules := nodejs.Modules(t)
	ways := append(zwaveWays(true), zwaveWays(false)...)
	openZWaveWaysBy(t, releases.ProgramUnderTest(t), modules, ways)
	driveZWaveWays(t, modules, ways, zwavetest.WritesWhenAsked)

	agents := []*lab.Agent{ways[0].owner}
	seen := make([]int, len(ways))
	for i, way := range ways {
		seen[i] = len(way.stick.Output.String())
		if !slices.Contains(agents, way.agent) {
			agents = append(agents, way.agent)
		}
	}

	minutes := idleMinutes(t)
	for range minutes {
		pauseOften(t, time.Minute, agents)
		for _, way := range ways {
			way.driver.Ask(t, "on")
			way.driver.Await(t, 1)
		}
	}

	for i, way := range ways {
		received := way.stick.Output.String()[seen[i]:]
		commands, resets := strings.Count(received, switchOn), strings.Count(received, "host "+zwavetest.SoftReset)
		if commands != minutes || resets > 0 {
			t.Errorf("%v: the stick got %d commands and %d resets, want %d and 0", way, commands, resets, minutes)
		}
	}
	wantNoGaps(t, agents)
	for _, way := range ways {
		way.driver.Stop(t)
	}
}

// TestIdleZigbee is like TestIdleZWave, for zigbee-herdsman.
func TestIdleZigbee(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	program := releases.ProgramUnderTest(t)
	ways := append(zigbeetest.Ways(zigbeestick.SiliconLabs, 0, "pty", "tcp", "pty+", "tcp+"), zigbeetest.Ways(zigbeestick.TI, 0, "pty", "tcp")...)
	fixture := zigbeetest.NewFixture(t, program, program, ways)
	fixture.StopAsking()
	agents := []*lab.Agent{fixture.Owner, fixture.Consumer}

	began := zigbeestick.Now()
	for range idleMinutes(t) {
		pauseOften(t, time.Minute, agents)
		fixture.Ask()
		fixture.AwaitCommands(t)
	}

	for i, way := range ways {
		var cost zigbeetest.Cost
		cost.Add(fixture.Timeline(i), began, zigbeestick.Now())
		t.Logf("%v | %v", way, cost)
		if !cost.IsHarmless() {
			t.Errorf("%v: %s is %v, want nothing reset, failed or duplicated", way, zigbeetest.Columns, cost)
		}
	}
	wantNoGaps(t, agents)
}

func idleMinutes(t *testing.T) int {
	if seeds.IsFresh(t) {
		return 20
	}
	return 2
}

// pauseOften pauses all agents for up to 400 ms every few seconds, for the given time.
func pauseOften(t *testing.T, length time.Duration, agents []*lab.Agent) {
	random := lab.Random(t)
	for end := time.Now().Add(length); time.Now().Before(end); {
		for _, agent := range agents {
			lab.Pass(t, upTo(random, 2*time.Second))
			resume := agent.Stall()
			lab.Pass(t, upTo(random, 400*time.Millisecond))
			resume()
		}
	}
}

func upTo(random *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(most)))
}

// wantNoGaps checks that no agent has dropped anything, which the program's retry could otherwise hide.
func wantNoGaps(t *testing.T, agents []*lab.Agent) {
	t.Helper()
	for _, agent := range agents {
		answer, err := agent.Client().Events(t.Context(), "")
		if err != nil {
			t.Fatalf("get the events of %s: %v", agent.Name, err)
		}

		for _, e := range answer.Events {
			if e.Kind == client.EventGap || e.Kind == client.EventHangup {
				t.Errorf("%s has the event %q, want no gap and no hang-up", agent.Name, e.Text)
			}
		}
	}
}
