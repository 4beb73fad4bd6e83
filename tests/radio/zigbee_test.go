package radio

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
	"github.com/serialspan/serialspan/tests/internal/zigbeetest"
	"github.com/serialspan/serialspan/tests/seeds"
)

// zigbeeScenario is a fault that is applied to several routes at once.
type zigbeeScenario struct {
	name    string
	ways    []zigbeetest.Way
	times   int
	cut     time.Duration // duration of each network cut
	disturb func(t *testing.T, b *zigbeetest.Fixture)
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
// A soak run reproduces the table in docs/performance.md, which takes four minutes.
func TestZigbee(t *testing.T) {
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "nft", "ser2net")
	nodejs.ZigbeeModules(t)
	const silabs, ti = zigbeestick.SiliconLabs, zigbeestick.TI
	scenarios := []zigbeeScenario{
		zigbeeCut(3, 1, zigbeetest.Ways(silabs, 0, "ser2net", "pty")),
		zigbeeCut(20, 1, zigbeetest.Ways(silabs, 5, "ser2net", "pty+", "tcp+"), zigbeetest.Ways(silabs, 0, "pty+"), zigbeetest.Ways(ti, 5, "ser2net", "pty")),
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
				fixture := zigbeetest.NewFixture(t, lab.Program(t), lab.Program(t), scenario.ways)
				started()
				starting.Wait() // startup is CPU-heavy, and would prolong the other subtests' outages
				tables[i] = scenario.play(t, fixture)
			})
		})
	}
	playing.Wait()
	t.Logf("\n| scene | way | %s\n%s", zigbeetest.Columns, strings.Join(tables, ""))
}

func zigbeeCut(seconds, times int, ways ...[]zigbeetest.Way) zigbeeScenario {
	length := time.Duration(seconds) * time.Second
	return zigbeeScenario{
		name: fmt.Sprintf("cut of %d s", seconds), cut: length, ways: slices.Concat(ways...), times: times, harmless: seconds <= 3, fatal: seconds >= 20,
		disturb: func(t *testing.T, b *zigbeetest.Fixture) { b.Cut(t, length) },
	}
}

func zigbeeTable() (scenarios []zigbeeScenario) {
	const silabs, ti, times = zigbeestick.SiliconLabs, zigbeestick.TI, 3
	plain, all := []string{"ser2net", "pty", "tcp"}, []string{"ser2net", "pty", "tcp", "pty+", "tcp+"}
	for _, seconds := range []int{3, 8, 12, 20, 45} {
		scenarios = append(scenarios, zigbeeCut(seconds, times,
			zigbeetest.Ways(silabs, 0, all...), zigbeetest.Ways(silabs, 5, all...), zigbeetest.Ways(ti, 0, plain...), zigbeetest.Ways(ti, 5, plain...)))
	}

	kept := zigbeetest.Ways(silabs, 5, "pty", "pty+") // PTYs only, because a crash or a downgrade closes a TCP connection
	return append(scenarios,
		zigbeeScenario{name: "25 reports a second, 200 ms, 5 % loss", ways: zigbeetest.Ways(silabs, 5, all...), times: 1, disturb: zigbeeBadLine},
		zigbeeScenario{name: "restart of the owner", ways: zigbeetest.Ways(silabs, 5, all[1:]...), times: 10, harmless: true,
			disturb: func(_ *testing.T, b *zigbeetest.Fixture) { b.Owner.Restart() }},
		zigbeeScenario{name: "restart of the consumer", ways: zigbeetest.Ways(silabs, 5, all[1:]...), times: 10, harmless: true,
			disturb: func(_ *testing.T, b *zigbeetest.Fixture) { b.Consumer.Restart() }},
		zigbeeScenario{name: "downgrade and upgrade", ways: kept, times: 1, harmless: true, disturb: zigbeeOtherRelease},
		zigbeeScenario{name: "crash of the owner", ways: kept, times: times, crash: true,
			disturb: func(_ *testing.T, b *zigbeetest.Fixture) { b.Owner.KillAndRestart() }},
		zigbeeScenario{name: "crash of the consumer", ways: kept, times: times, crash: true,
			disturb: func(_ *testing.T, b *zigbeetest.Fixture) { b.Consumer.KillAndRestart() }},
	)
}

// zigbeeOtherRelease downgrades the hosts to the newest release, one after the other, and then upgrades them again.
func zigbeeOtherRelease(t *testing.T, b *zigbeetest.Fixture) {
	for _, program := range []string{lab.ProgramOf(t, releases.Newest().Revision), b.Owner.Program} {
		for _, agent := range []*lab.Agent{b.Consumer, b.Owner} {
			agent.Program = program
			agent.Restart()
			b.Settle(t)
		}
	}
}

// zigbeeBadLine sends 25 reports per second for a minute, over a link with a 200 ms round trip and 5% loss in each
// direction.
func zigbeeBadLine(t *testing.T, b *zigbeetest.Fixture) {
	b.Network.Delay(t, b.Network.Host("edge"), 200*time.Millisecond)
	lost, end := b.Network.Lose(t, 39) // dropping 1 in 39 gives 5% loss, because a delayed packet passes the router twice
	for _, stick := range b.Sticks {
		stick.SetRate(25)
	}
	lab.Pass(t, time.Minute)
	for i, stick := range b.Sticks {
		stick.SetRate(b.Ways[i].Rate)
	}
	if lost() == 0 {
		t.Error("no packet was lost")
	}
	end()
}

// play runs the scenario, checks each route, and returns its rows for the results table.
func (s zigbeeScenario) play(t *testing.T, b *zigbeetest.Fixture) (rows string) {
	costs := make([]zigbeetest.Cost, len(s.ways))
	from, until := zigbeestick.Now(), time.Duration(0)
	for range s.times {
		lab.Pass(t, 3*time.Second) // let the stick's adaptive timeout reach its minimum
		s.disturb(t, b)
		until = b.Settle(t)
	}

	for i := range costs {
		costs[i].Add(b.Timeline(i), from, until)
	}
	for i, way := range s.ways {
		rows += fmt.Sprintf("| %s, %d × | %v | %v\n", s.name, s.times, way, costs[i])
		control := slices.Index(s.ways, zigbeetest.Way{Chip: way.Chip, Rate: way.Rate, Via: "ser2net"})
		if fault := s.judge(way, costs[i], control >= 0 && costs[control].IsSurvived()); fault != "" {
			t.Errorf("route %v failed: %s\n%s\n%v", way, fault, zigbeetest.Columns, costs[i])
		}
	}
	return rows
}

// judge returns why a route's result is unacceptable, or "" if it is acceptable.
func (s zigbeeScenario) judge(way zigbeetest.Way, c zigbeetest.Cost, ser2netSurvives bool) string {
	_, limit := way.Profile()
	switch {
	case c.Commands == 0 || way.Rate > 0 && c.Reports == 0:
		return "there was no traffic"
	case way.Via == "ser2net":
		if s.fatal && way.Chip == zigbeestick.SiliconLabs && way.Rate > 0 && c.Resets < s.times {
			return "control: the simulated stick survived a cut that a real one would not"
		}
	case c.Doubled > 0:
		return fmt.Sprint(c.Doubled, " reports or commands came twice")
	case c.Oldest > limit+2*time.Second:
		return "a command was too old"
	case way.Assist && c.Late != nil:
		return "a command was late"
	case s.crash:
		if max(c.Resets, c.Restarts) > s.times || c.Lost > 0 && c.Restarts == 0 {
			return "want at most one reset per crash, and no lost report without a restart"
		}
	case !way.Assist && way.Chip == zigbeestick.SiliconLabs && way.Rate == 0 && s.cut > limit:
		// This is the only case where ser2net does better; see docs/zigbee.md. SerialSpan drops the stale command,
		// and Zigbee2MQTT exits when it gets no response. ser2net survives up to 14 s by delivering the command
		// late.
		if c.Restarts > s.times {
			return "want at most one restart per dropped command"
		}
	case !c.IsSurvived() && cmp.Or(way.Assist, way.Chip == zigbeestick.TI, s.harmless, ser2netSurvives):
		return "want no reset, no restart and no lost report"
	}
	return ""
}
