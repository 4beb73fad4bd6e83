package tests

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
	"github.com/serialspan/serialspan/tests/seeds"
)

// zigbeeScenario is a fault that is applied to several routes at once.
type zigbeeScenario struct {
	name            string
	ways            []zigbeeWay
	times           int
	owner, consumer string        // Git revisions; empty means the current build
	cut             time.Duration // duration of each network cut
	disturb         func(t *testing.T, b *zigbeeFixture)
	// harmless forbids resets, restarts and lost reports on SerialSpan's routes, even if ser2net has them.
	harmless bool
	// fatal is a control: a Silicon Labs stick that sends reports through ser2net must need a reset.
	fatal bool
	// crash allows one reset per fault, even with the assist.
	crash bool
}

// TestZigbee runs the real zigbee-herdsman against simulated sticks through outages, and compares SerialSpan with
// ser2net. With the assist, there must be no reset, lost report or late command. Without it, SerialSpan must
// survive whatever ser2net always survives, unless that would deliver a command much older than the profile
// allows.
//
// A soak run reproduces the table in docs/zigbee.md, which takes four minutes.
func TestZigbee(t *testing.T) {
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "nft", "ser2net")
	zigbeeModules(t)
	const silabs, ti = zigbeestick.SiliconLabs, zigbeestick.TI
	scenarios := []zigbeeScenario{
		zigbeeCut(3, 1, zigbeeWays(silabs, 0, "ser2net", "pty")),
		zigbeeCut(20, 1, zigbeeWays(silabs, 5, "ser2net", "pty+", "tcp+"), zigbeeWays(silabs, 0, "pty+"), zigbeeWays(ti, 5, "ser2net", "pty")),
	}
	if seeds.IsFresh(t) {
		scenarios = zigbeeTable()
	}

	tables := make([]string, len(scenarios))
	var starting, playing sync.WaitGroup
	starting.Add(len(scenarios))
	for i, scenario := range scenarios {
		playing.Go(func() { // t.Parallel would limit how many run at once
			started := sync.OnceFunc(starting.Done)
			defer started()
			t.Run(scenario.name, func(t *testing.T) {
				fixture := newZigbeeFixture(t, zigbeeProgram(t, scenario.owner), zigbeeProgram(t, scenario.consumer), scenario.ways)
				started()
				starting.Wait() // startup is CPU-heavy, and would prolong the other subtests' outages
				tables[i] = scenario.play(t, fixture)
			})
		})
	}
	playing.Wait()
	t.Logf("\n| scene | way | %s\n%s", zigbeeColumns, strings.Join(tables, ""))
}

// zigbeeWays returns one route per entry in vias: "ser2net", "pty" or "tcp". A "+" suffix enables the assist.
func zigbeeWays(chip zigbeestick.Chip, rate int, vias ...string) (ways []zigbeeWay) {
	for _, via := range vias {
		via, assist := strings.CutSuffix(via, "+")
		ways = append(ways, zigbeeWay{chip, rate, via, assist})
	}
	return ways
}

func zigbeeCut(seconds, times int, ways ...[]zigbeeWay) zigbeeScenario {
	length := time.Duration(seconds) * time.Second
	return zigbeeScenario{
		name: fmt.Sprintf("cut of %d s", seconds), cut: length, ways: slices.Concat(ways...), times: times, harmless: seconds <= 3, fatal: seconds >= 20,
		disturb: func(t *testing.T, b *zigbeeFixture) { b.cut(t, length) },
	}
}

func zigbeeTable() (scenarios []zigbeeScenario) {
	const silabs, ti, times = zigbeestick.SiliconLabs, zigbeestick.TI, 3
	plain, all := []string{"ser2net", "pty", "tcp"}, []string{"ser2net", "pty", "tcp", "pty+", "tcp+"}
	for _, seconds := range []int{3, 8, 12, 20, 45} {
		scenarios = append(scenarios, zigbeeCut(seconds, times,
			zigbeeWays(silabs, 0, all...), zigbeeWays(silabs, 5, all...), zigbeeWays(ti, 0, plain...), zigbeeWays(ti, 5, plain...)))
	}

	oldOwner := zigbeeCut(5, times, zigbeeWays(silabs, 0, plain...))
	oldOwner.name, oldOwner.owner, oldOwner.harmless = oldOwner.name+", owner of 0.2.0", release020, true
	oldConsumer := zigbeeCut(5, times, zigbeeWays(silabs, 0, plain...))
	oldConsumer.name, oldConsumer.consumer, oldConsumer.harmless = oldConsumer.name+", consumer of 0.2.0", release020, true
	oldHold := zigbeeCut(20, times, zigbeeWays(ti, 5, plain...))
	oldHold.name, oldHold.consumer = oldHold.name+", consumer of 0.2.0", release020

	kept := zigbeeWays(silabs, 5, "pty", "pty+") // PTYs only, because a TCP connection closes when its agent exits
	return append(scenarios, oldOwner, oldConsumer, oldHold,
		zigbeeScenario{name: "25 reports a second, 200 ms, 5 % loss", ways: zigbeeWays(silabs, 5, all...), times: 1, disturb: zigbeeBadLine},
		zigbeeScenario{name: "restart of the owner", ways: zigbeeWays(silabs, 5, all[1:]...), times: 10, harmless: true,
			disturb: func(_ *testing.T, b *zigbeeFixture) { b.owner.Restart() }},
		zigbeeScenario{name: "restart of the consumer", ways: kept, times: 10, harmless: true,
			disturb: func(_ *testing.T, b *zigbeeFixture) { b.consumer.Restart() }},
		zigbeeScenario{name: "crash of the owner", ways: kept, times: times, crash: true,
			disturb: func(_ *testing.T, b *zigbeeFixture) { b.owner.KillAndRestart() }},
		zigbeeScenario{name: "crash of the consumer", ways: kept, times: times, crash: true,
			disturb: func(_ *testing.T, b *zigbeeFixture) { b.consumer.KillAndRestart() }},
	)
}

// zigbeeBadLine sends 25 reports per second for a minute, over a link with a 200 ms round trip and 5% loss in each
// direction.
func zigbeeBadLine(t *testing.T, b *zigbeeFixture) {
	b.network.Delay(t, b.network.Host("edge"), 200*time.Millisecond)
	lost, end := b.network.Lose(t, 39) // a delayed packet passes the router twice
	for _, stick := range b.sticks {
		stick.SetRate(25)
	}
	lab.Pass(t, time.Minute)
	for i, stick := range b.sticks {
		stick.SetRate(b.ways[i].rate)
	}
	if lost() == 0 {
		t.Error("no packet was lost")
	}
	end()
}

// zigbeeProgram returns the binary of a revision, or the current build if revision is empty.
func zigbeeProgram(t *testing.T, revision string) string {
	if revision == "" {
		return lab.Program(t)
	}
	return lab.ProgramOf(t, revision)
}

// play runs the scenario, checks each route, and returns its rows for the results table.
func (s zigbeeScenario) play(t *testing.T, b *zigbeeFixture) (rows string) {
	costs := make([]zigbeeCost, len(s.ways))
	from, until := zigbeestick.Now(), time.Duration(0)
	for range s.times {
		lab.Pass(t, 3*time.Second) // let the stick's adaptive timeout reach its minimum
		s.disturb(t, b)
		until = b.settle(t)
	}

	for i := range costs {
		costs[i].add(b.timeline(i), from, until)
	}
	for i, way := range s.ways {
		rows += fmt.Sprintf("| %s, %d × | %v | %v\n", s.name, s.times, way, costs[i])
		control := slices.Index(s.ways, zigbeeWay{chip: way.chip, rate: way.rate, via: "ser2net"})
		if fault := s.judge(way, costs[i], control >= 0 && costs[control].isSurvived()); fault != "" {
			t.Errorf("route %v failed: %s\n%s\n%v", way, fault, zigbeeColumns, costs[i])
		}
	}
	return rows
}

// judge returns why a route's result is unacceptable, or "" if it is acceptable.
func (s zigbeeScenario) judge(way zigbeeWay, c zigbeeCost, ser2netSurvives bool) string {
	_, limit := way.profile()
	switch {
	case c.commands == 0 || way.rate > 0 && c.reports == 0:
		return "there was no traffic"
	case way.via == "ser2net":
		if s.fatal && way.chip == zigbeestick.SiliconLabs && way.rate > 0 && c.resets < s.times {
			return "control: the simulated stick survived a cut that a real one would not"
		}
	case c.doubled > 0:
		return fmt.Sprint(c.doubled, " reports or commands came twice")
	case c.oldest > limit+2*time.Second:
		return "a command was too old"
	case way.assist && c.late != nil:
		return "a command was late"
	case s.crash:
		if max(c.resets, c.restarts) > s.times || c.lost > 0 && c.restarts == 0 {
			return "want at most one reset per crash, and no lost report without a restart"
		}
	case !way.assist && way.chip == zigbeestick.SiliconLabs && way.rate == 0 && s.cut > limit:
		// This is the only case where ser2net does better; see docs/zigbee.md. SerialSpan drops the stale command,
		// and Zigbee2MQTT exits when it gets no response. ser2net survives up to 14 s by delivering the command
		// late.
		if c.restarts > s.times {
			return "want at most one restart per dropped command"
		}
	case !c.isSurvived() && cmp.Or(way.assist, way.chip == zigbeestick.TI, s.harmless, ser2netSurvives):
		return "want no reset, no restart and no lost report"
	}
	return ""
}
