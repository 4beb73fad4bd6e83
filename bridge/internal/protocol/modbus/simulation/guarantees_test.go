package simulation_test

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/seeds"
)

// score accumulates the results of one kind of simulation. Only simulations with a single program have a control
// run.
type score struct {
	simulations, controls int
	all, alone, direct    tally
}

// TestSimulatedGuarantees runs seeded simulations of an owner and its consumers with default settings, and checks the four
// guarantees in docs/modbus.md. Simulations with a single program may be repeated without the agents, as a
// control.
func TestSimulatedGuarantees(t *testing.T) {
	scores, simulations := map[string]*score{}, 0
	for seed := range seeds.Few(t, 48) {
		cryptotest.SetGlobalRandom(t, seed)
		plans := []*plan{newPlan(seed), newOddBusPlan(seed)}
		for i := range uint64(3) {
			plans = append(plans, newServerPlan(3*seed+i, servers[(3*seed+i)%uint64(len(servers))]))
		}
		plans = append(plans, newServerPlan(seed, stallingServers[seed%uint64(len(stallingServers))]))

		for _, pl := range plans {
			if scores[pl.Name] == nil {
				scores[pl.Name] = new(score)
			}
			if simulations++; !t.Failed() {
				scores[pl.Name].play(t, pl)
			}
		}

		for i := range uint64(4) {
			simulations++
			synctest.Test(t, func(t *testing.T) { playBehindSlowRead(t, 4*seed+i) })
		}
	}

	t.Logf("%d simulations; each tally is {right failed wrong}", simulations)
	for _, name := range slices.Sorted(maps.Keys(scores)) {
		s := scores[name]
		t.Logf("%s: %d simulations %v; %d with a control %v, directly %v", name, s.simulations, s.all, s.controls, s.alone, s.direct)
	}
	if s := scores["bus"]; s.controls >= 20 && s.direct.wrong == 0 {
		t.Error("no control run got a wrong value, so the simulated faults are too mild")
	}
}

// play runs one simulation, followed by its control run if it has one.
func (s *score) play(t *testing.T, pl *plan) {
	var own []try
	var through *wire
	synctest.Test(t, func(t *testing.T) {
		play(t, pl, func(w *fixture) {
			s.simulations, own, through = s.simulations+1, w.programs[0].tries, w.wire
			s.all.add(w.checkAnswers(t))
			w.checkWrites(t)
			if pl.Server != nil {
				w.checkServer(t)
				w.checkWaits(t)
				w.checkSingleReads(t)
			} else {
				w.checkService(t)
			}
			w.checkCounts(t)
			if t.Failed() {
				t.Logf("%+v", *pl)
			}
		})
	})

	hasControl := pl.Server == nil && pl.Programs[0].Way != consumer.Numbered || pl.Server != nil && pl.IsCalm
	if len(pl.Programs) > 1 || !hasControl || t.Failed() {
		return
	}

	synctest.Test(t, func(t *testing.T) {
		p, w := playOnCable(*pl)
		s.controls++
		s.alone.add(through.sum(own, everything))
		s.direct.add(w.sum(p.tries, everything))

		isHealthy := func(t try) bool { return pl.kindOf(t) == fast }
		lost := 0
		if pl.Programs[0].Sleeps { // a sleeping script misses responses until the agent has learned its sleep time
			lost = 2
			for i, t := range own[:len(own)-1] { // the agent polls the PTY every 20 ms, so it cannot learn from a shorter pause
				if isHealthy(t) && through.judge(t).failed > 0 && own[i+1].at.Sub(t.at) < p.Timeout+20*ms {
					lost++
				}
			}
		}

		cable, agents := w.sum(p.tries, isHealthy), through.sum(own, isHealthy)
		isComparable := pl.IsCalm && pl.Server == nil && cable.failed == 0
		if isComparable && agents.failed > lost {
			t.Errorf("fast units through the agents: %+v, want at most %d failed; on a cable: %+v\n%+v%s", agents, lost, cable, *pl, through.before(through.began.Add(simulationEnd)))
		}
	})
}

func everything(try) bool { return true }

func (p *plan) kindOf(t try) string {
	if t.request[0] == 0 || t.request[0] == 255 { // a read of 255 waits for the unanswered requests of all units
		return ""
	}
	return p.Units[t.request[0]-1].Kind
}

func (w *wire) sum(tries []try, counts func(try) bool) (all tally) {
	for _, t := range tries {
		if counts(t) {
			all.add(w.judge(t))
		}
	}
	return all
}

func (w *fixture) describe(p *program, t try) string {
	return fmt.Sprintf("program %d at %v asks % x, and gets % x", p.number, t.at.Sub(w.wire.began), t.request, t.answer)
}

// checkAnswers checks that no program receives the response to a different request.
func (w *fixture) checkAnswers(t *testing.T) (all tally) {
	for _, p := range w.programs {
		for _, try := range p.tries {
			is := w.wire.judge(try)
			if all.add(is); is.wrong > 0 && !t.Failed() {
				t.Errorf("wrong value: %s%s", w.describe(p, try), w.wire.before(try.at.Add(time.Second)))
			}
		}
	}
	return all
}

// checkWrites checks that each write attempt is executed at most once, in order and on time, and never if it was
// rejected with exception 0A.
func (w *fixture) checkWrites(t *testing.T) {
	limit := consumer.TypicalTimeout + ms
	if w.plan.Gateway {
		limit += 300 * ms // a gateway has extra time to acknowledge a write sent at its deadline
	}
	if w.server != nil {
		limit += modbus.Config{Server: true}.ResponseTimeout() // the write may wait for the request in progress
	}

	for _, p := range w.programs {
		var last time.Time
		for i, first := range p.tries {
			if modbus.IsRead(first.request) || i > 0 && &p.tries[i-1].request[0] == &first.request[0] {
				continue
			}

			tries := p.tries[i:min(i+2, len(p.tries))]
			tries = slices.DeleteFunc(slices.Clone(tries), func(t try) bool {
				return &t.request[0] != &first.request[0] || t.answer != nil && t.answer[1] >= 0x80 && t.answer[2] == modbus.PathUnavailable
			})
			for _, at := range w.wire.writes[string(first.request)] {
				cause := slices.IndexFunc(tries, func(t try) bool { return !at.Before(t.at) && at.Sub(t.at) <= limit })
				if cause < 0 || at.Before(last) {
					t.Errorf("a write is on the wire at %v, late, once too often or out of order: %s", at.Sub(w.wire.began), w.describe(p, first))
					break
				}
				tries, last = slices.Delete(tries, cause, cause+1), at
			}
		}
	}
}

// checkService checks that healthy units are served. Without faults, a program with a long timeout gets every
// response from a fast unit, and all its writes are sent. With faults, it must get responses again once they stop.
func (w *fixture) checkService(t *testing.T) {
	for _, p := range w.programs {
		if p.Timeout < 5*time.Second || p.Way == consumer.Stream {
			continue
		}

		var calmed tally
		for _, try := range p.tries {
			is, kind := w.wire.judge(try), w.plan.kindOf(try)
			isHealthy := kind == fast || kind == odd
			switch isRead := modbus.IsRead(try.request); {
			case !isRead && len(w.wire.writes[string(try.request)]) == 0 && w.wire.meetsFirstSilence(try):
			case w.plan.IsCalm && isHealthy && is.failed > 0:
				t.Errorf("a healthy unit is not served: %s", w.describe(p, try))
			case w.plan.IsCalm && !isRead && len(w.wire.writes[string(try.request)]) == 0:
				t.Errorf("a write is not sent: %s", w.describe(p, try))
			case kind == fast && try.at.Sub(w.wire.began) > faultsEnd+10*time.Second:
				calmed.add(is)
			}
		}

		if calmed.failed > 3 && calmed.failed > calmed.right {
			t.Errorf("program %d after the faults stopped: %+v, want mostly right responses%s", p.number, calmed, w.wire.before(w.wire.began.Add(simulationEnd)))
		}
	}
}

// checkServer is like checkService for a Modbus TCP server. A program with a long timeout must get every response
// if IsServed is set, and must recover after the server has slept or stalled.
func (w *fixture) checkServer(t *testing.T) {
	for _, p := range w.programs {
		if p.Timeout < 5*time.Second || p.Way == consumer.Stream || !w.plan.IsCalm {
			continue
		}
		for _, try := range p.tries {
			if bytes.Equal(try.request, w.server.metFirstClose) {
				continue // this write was lost when the server first closed a connection, and the agent never retries writes
			}
			recovers := w.server.Sleeps || (w.server.Stalls && !w.server.IgnoresAddress && !w.server.Rests) // a pause in polling postpones the refused connection
			isAwake := recovers && try.at.Sub(w.wire.began) > faultsEnd+time.Minute
			if (w.server.IsServed || isAwake) && w.wire.judge(try).failed > 0 {
				t.Errorf("a server's answer is lost: %s%s", w.describe(p, try), w.wire.before(try.at.Add(time.Second)))
				break
			}
		}
	}
}

// checkWaits checks that requests received during the owner's waiting period never reach the server. Every later
// request at the server must match an attempt made after that period.
func (w *fixture) checkWaits(t *testing.T) {
	if len(w.waits) == 0 {
		return
	}
	last := w.waits[len(w.waits)-1]
	if last.to.Sub(w.wire.began) < faultsEnd+10*time.Second { // a restart interrupted the waiting period
		return
	}
	for _, got := range w.server.received {
		isCause := func(attempt try) bool { // an attempt takes a moment to reach the owner
			return bytes.Equal(attempt.request, got.request) && period{last.to.Add(-ms), got.at.Add(1)}.contains(attempt.at)
		}
		hasCause := slices.ContainsFunc(w.programs, func(p *program) bool { return slices.ContainsFunc(p.tries, isCause) })
		if got.at.After(last.from) && !hasCause {
			t.Errorf("a request from the wait is sent: % x at %v", got.request, got.at.Sub(w.wire.began))
			return
		}
	}
}

// checkSingleReads: after the faults have stopped, each read reaches the server once.
func (w *fixture) checkSingleReads(t *testing.T) {
	s := w.server
	keepsLosing := s.Ignores || s.Hiccups || s.CutsByte || s.OtherClient || s.IgnoresAddress
	keepsClosing := s.ClosesAfter > 0 || s.ClosesIdle || s.ClosesEarly
	keepsMisleading := s.Neighbour && s.Number == constant || s.Buffers
	recoversLate := s.Sleeps || s.Stalls || s.Number == ownCounter
	if keepsLosing || keepsClosing || keepsMisleading || recoversLate {
		return
	}

	calm, unmatched := w.wire.began.Add(serverEnd-20*time.Second), map[string][]time.Time{}
	for _, p := range w.programs { // each program uses its own addresses
		for _, attempt := range p.tries {
			unmatched[string(attempt.request)] = append(unmatched[string(attempt.request)], attempt.at)
		}
	}

	for _, got := range s.received {
		if attempts := unmatched[string(got.request)]; len(attempts) > 0 && !attempts[0].After(got.at) {
			unmatched[string(got.request)] = attempts[1:]
		} else if got.at.After(calm) {
			t.Errorf("reads are still sent twice: % x at %v%s", got.request, got.at.Sub(w.wire.began), w.wire.before(got.at))
			return
		}
	}
}

// checkCounts checks that each request is counted under exactly one outcome, that an unexpected echo is reported
// as a problem, and that a healthy bus reports nothing else.
func (w *fixture) checkCounts(t *testing.T) {
	var codes []problem.Code
	for _, found := range w.Publisher.Diagnose() {
		codes = append(codes, found.Code)
	}

	for _, p := range w.programs {
		c := p.record.Counts()
		if sum := c.Answered + c.Unanswered + c.Unsent + c.Cancelled + c.Late; sum != uint64(len(p.tries)) {
			t.Errorf("program %d has sent %d requests, and its attachment counts %+v", p.number, len(p.tries), c)
		}
		if found := p.record.Problem(); !found.IsZero() {
			codes = append(codes, found.Code)
		}
	}

	sent := 0
	for _, unit := range w.Publisher.ModbusUnits() {
		if sent += int(unit.Requests); unit.Unit != 0 && unit.Requests != unit.Answers+unit.Timeouts+unit.CRCErrors {
			t.Errorf("owner's counts = %+v, want requests to equal responses plus timeouts and CRC errors", unit)
		}
	}
	if len(w.plan.Faults) == 0 && w.server == nil && sent != w.wire.requests {
		t.Errorf("the owner counts %d requests, and the wire %d", sent, w.wire.requests)
	}

	if echoes := w.plan.Echoes && !w.plan.KnowsEcho; slices.Contains(codes, problem.ModbusEcho) != echoes && (echoes || w.plan.IsCalm) {
		t.Errorf("problems = %v; want an echo problem: %v", codes, echoes)
	}

	isHealthy := w.plan.IsCalm && !slices.ContainsFunc(w.plan.Programs, func(h programConfig) bool { return h.Timeout < time.Second || h.Sleeps }) &&
		!slices.ContainsFunc(w.plan.Units, func(u simUnit) bool { return u.Kind == dead || u.Kind == sleeping }) &&
		(w.server == nil || (w.server.IsServed && !slices.ContainsFunc(w.plan.Programs, func(h programConfig) bool { return h.Timeout < 3*time.Second || h.Way == consumer.Stream })))
	if codes = slices.DeleteFunc(codes, func(c problem.Code) bool { return c == problem.ModbusEcho }); isHealthy && len(codes) > 0 {
		t.Errorf("a healthy bus has the problems %v", codes)
	}
}
