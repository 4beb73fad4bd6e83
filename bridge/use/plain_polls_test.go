package use_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/seeds"
)

const (
	timeout = 700 * time.Millisecond
	rest    = 200 * time.Millisecond
)

func forEachPort(t *testing.T, with protocol, test func(t *testing.T, s *site, p *program)) {
	for _, kind := range []string{"pty", "tcp"} {
		t.Run(kind, func(t *testing.T) {
			onSite(t, profile.Rule{}, with.respond, func(t *testing.T, s *site) { test(t, s, s.open(kind)) })
		})
	}
}

// Faults begin at random moments, so they delay a request or only its response, and end while the program waits or rests.
func TestPollerReadsOnlyItsOwnResponses(t *testing.T) {
	for seed := range seeds.Few(t, 24) {
		random := rand.New(rand.NewPCG(seed, 0))
		between := func(low, high time.Duration) time.Duration {
			return low + time.Duration(random.Int64N(int64(high-low)))
		}
		with := []protocol{modbusReads, scpiQueries}[seed%2]

		forEachPort(t, with, func(_ *testing.T, s *site, p *program) {
			rest := between(0, 3*time.Second)
			s.setThink(between(5*time.Millisecond, 300*time.Millisecond))
			p.pollFor(10*time.Second, with, time.Second, rest)

			for _, fault := range []func(time.Duration){s.stall, s.outage, s.stall, s.replug, s.outage} {
				length := between(time.Second, []time.Duration{2, 8, 40}[random.IntN(3)]*time.Second)
				time.AfterFunc(between(0, 4*time.Second), func() { fault(length) })
				p.pollFor(length+20*time.Second, with, time.Second, rest)
				p.wantInStep(with)
				time.Sleep(rest)
			}
		})
	}
}

func TestGivenUpPollsDoNotReachTheDevice(t *testing.T) {
	forEachPort(t, modbusReads, func(t *testing.T, s *site, p *program) {
		p.pollFor(2*time.Second, modbusReads, timeout, rest)
		before := s.count(nil)
		s.outage(8 * time.Second)
		p.pollFor(7*time.Second, modbusReads, timeout, rest)
		time.Sleep(5 * time.Second)

		if got := s.count(nil) - before; got != 1 || s.count(modbusReads.request(p.polls)) != 1 {
			t.Errorf("the device got %d polls of the outage, want only the last", got)
		}
		if got, want := p.use.View().Lost, uint64(8*(p.failed-1)); got != want {
			t.Errorf("%d bytes count as lost, want %d", got, want)
		}
		p.wantInStep(modbusReads)
	})
}

func TestModbusWritesOfAnOutageArriveWithoutTheirResponses(t *testing.T) {
	forEachPort(t, modbusReads, func(t *testing.T, s *site, p *program) {
		p.pollFor(2*time.Second, modbusReads, timeout, rest)
		s.outage(5 * time.Second)
		for address := range uint16(3) {
			p.write(request(6, address))
			time.Sleep(time.Second)
		}
		p.pollFor(8*time.Second, modbusReads, timeout, rest)

		for address := range uint16(3) {
			if got := s.count(request(6, address)); got != 1 {
				t.Errorf("write %d arrived %d times, want once", address, got)
			}
		}
		p.wantInStep(modbusReads)
	})
}

func TestPatientProgramGetsItsLateResponse(t *testing.T) {
	for _, with := range []protocol{modbusReads, scpiQueries} {
		forEachPort(t, with, func(t *testing.T, s *site, p *program) {
			p.pollFor(2*time.Second, with, timeout, rest)
			s.outage(3 * time.Second)
			p.poll(with, session.DefaultHold, rest)
			if p.failed > 0 {
				t.Error("the program got no response within the hold time")
			}

			// Only on a PTY can the agent see that the program still waits after the hold time.
			s.outage(40 * time.Second)
			p.poll(with, time.Minute, rest)
			if isPTY := p.use.Kind == "pty"; isPTY == p.isHungUp() || isPTY != (p.failed == 0) || p.wrong > 0 {
				t.Errorf("hung up: %t, with %d timeouts and %d wrong values; want the response on a PTY, and else a hang-up", p.isHungUp(), p.failed, p.wrong)
			}
		})
	}
}

// The poller's request is in flight when its agent stops, and three more wait in the PTY when the next one starts.
func TestPollerStaysInStepAcrossAgentRestart(t *testing.T) {
	onSite(t, profile.Rule{}, modbusUnit, func(t *testing.T, s *site) {
		p := s.open("pty")
		s.setThink(400 * time.Millisecond)
		p.pollFor(2*time.Second, modbusReads, timeout, rest)
		p.write(request(3, 100))
		p.restartAgent(3 * time.Second)

		_, _ = p.use.SendStamped(slices.Concat(request(3, 101), request(3, 102), request(3, 103)), p.use.Stamp(2*time.Second))
		if got := p.read(7, 3*time.Second); !bytes.Equal(got, value(103)) {
			t.Errorf("the program read % x, want % x", got, value(103))
		}
		p.wantInStep(modbusReads)
	})
}

func TestGoPortStaysInStep(t *testing.T) {
	onSite(t, profile.Rule{}, modbusUnit, func(t *testing.T, s *site) {
		port := s.program(client.PortOptions{})
		defer port.Close()
		_ = port.SetReadTimeout(timeout)

		var last []byte
		for address := range uint16(40) {
			if address%10 == 3 {
				s.stall(time.Duration(address) * 300 * time.Millisecond)
			}
			_, _ = port.Write(request(3, address))
			last = make([]byte, 7)
			if n, _ := port.Read(last); n > 0 && !bytes.Equal(last, value(address)) {
				t.Fatalf("read % x for register %d", last, address)
			}
			time.Sleep(2 * time.Second)
		}
		if !bytes.Equal(last, value(39)) {
			t.Errorf("the last value is % x, want % x", last, value(39))
		}
	})
}

// A closed program's session lasts until the device has responded, or the response would begin the next session.
func TestNextProgramGetsNoDelayedResponse(t *testing.T) {
	for _, think := range []time.Duration{150 * time.Millisecond, 800 * time.Millisecond} {
		forEachPort(t, upsQueries, func(t *testing.T, s *site, first *program) {
			s.setThink(150 * time.Millisecond)
			first.pollFor(time.Second, upsQueries, timeout, rest)
			s.delayNextResponse(think)
			s.replug(3 * time.Second)
			first.write([]byte("Q1\n"))
			time.Sleep(time.Second)
			first.use.Finish(time.Minute, nil)

			next := s.open(first.use.Kind)
			next.write([]byte("Q2\n"))
			if got := next.read(3, time.Second); string(got) != "=2\n" || s.count([]byte("Q1\n")) != 1 {
				t.Errorf("Q1 takes %v: the next program read %q, and Q1 arrived %d times; want =2, and once", think, got, s.count([]byte("Q1\n")))
			}
		})
	}
}

// In these scenes, the program must get every byte that it would get through a cable, at once.
func TestHarmlessPollingIsLeftAlone(t *testing.T) {
	for name, scene := range map[string]struct {
		with protocol
		play func(s *site, p *program)
	}{
		"an absent unit": {modbusReads, func(_ *site, p *program) {
			for range 5 {
				p.write(request(3, absentRegister))
				time.Sleep(timeout)
				p.poll(modbusReads, 25*time.Millisecond, 0)
			}
		}},
		"a slow query": {scpiQueries, func(s *site, p *program) {
			s.setThink(5 * time.Second)
			p.poll(scpiQueries, 5010*time.Millisecond, 0)
		}},
		"a very slow query": {scpiQueries, func(s *site, p *program) {
			s.setThink(40 * time.Second)
			p.poll(scpiQueries, 40010*time.Millisecond, 0)
			s.setThink(0)
		}},
		"a slow unit behind an absent one": {modbusReads, func(s *site, p *program) {
			s.setThink(700 * time.Millisecond)
			for range 5 {
				p.write(request(3, absentRegister))
				time.Sleep(time.Second)
				p.poll(modbusReads, 710*time.Millisecond, 0)
			}
		}},
		"a short pause of the link": {modbusReads, func(s *site, p *program) {
			s.stall(400 * time.Millisecond)
			p.poll(modbusReads, 450*time.Millisecond, 0)
		}},
		"a flush before each request": {modbusReads, func(s *site, p *program) {
			for i := range 3 {
				s.stall(time.Duration(i/2) * 1500 * time.Millisecond)
				p.use.Purge(use.PurgeHeld)
				p.poll(modbusReads, 1550*time.Millisecond, 0)
			}
		}},
		"queries on a timer, in an outage": {scpiQueries, func(s *site, p *program) {
			s.outage(3 * time.Second)
			var want []byte
			for n := range 20 {
				p.write(scpiQueries.request(n))
				want = append(want, scpiQueries.response(n)...)
				time.Sleep(rest + 20*time.Millisecond)
			}
			p.wantBytes(want, 5*time.Second)
		}},
		"an unknown protocol, in an outage": {upsQueries, func(s *site, p *program) {
			s.outage(3 * time.Second)
			for range 4 {
				p.write(upsQueries.request(0))
				time.Sleep(time.Second)
			}
			p.wantBytes(bytes.Repeat(upsQueries.response(0), 4), 5*time.Second)
		}},
		"an instrument that also reports events": {scpiQueries, func(s *site, p *program) {
			s.say("door 1\n")
			p.wantBytes([]byte("door 1\n"), time.Second)
			s.outage(3 * time.Second)
			s.say("door 2\n")
			for n := range 2 {
				p.write(scpiQueries.request(n))
				time.Sleep(time.Second)
			}
			p.wantBytes([]byte("door 2\n+0000\n+0001\n"), 5*time.Second)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			forEachPort(t, scene.with, func(t *testing.T, s *site, p *program) {
				p.pollFor(2*time.Second, scene.with, timeout, rest)
				scene.play(s, p)
				if view := p.use.View(); p.failed+p.wrong+view.Gaps > 0 || p.isHungUp() {
					t.Errorf("%d timeouts, %d wrong values, %d gaps, hung up: %t; want none of that", p.failed, p.wrong, view.Gaps, p.isHungUp())
				}
			})
		})
	}
}

// Such a script reads only what has arrived when it wakes up.
func TestScriptThatSleepsBeforeItReads(t *testing.T) {
	onSite(t, profile.Rule{}, modbusUnit, func(t *testing.T, s *site) {
		p := s.open("pty")
		var results []string
		for n, stall := range []time.Duration{0, 0, 800, 0, 1500, 0, 0} {
			s.stall(stall * time.Millisecond)
			p.write(modbusReads.request(n))
			time.Sleep(time.Second)
			got := p.read(99, 0)
			results = append(results, fmt.Sprint(len(got), bytes.Equal(got, modbusReads.response(n))))
			time.Sleep(time.Second)
		}

		if want := []string{"7 true", "7 true", "7 true", "7 true", "0 false", "7 true", "7 true"}; !slices.Equal(results, want) {
			t.Errorf("the script read %q, want %q", results, want)
		}
	})
}

func (p *program) wantBytes(want []byte, within time.Duration) {
	p.site.T.Helper()
	if got := p.read(len(want), within); !bytes.Equal(got, want) {
		p.site.T.Errorf("the program read %q, want %q", got, want)
	}
}

// The first query of a cycle times out. The pause before it is longer than the timeout.
func TestSCPICycleStaysInStep(t *testing.T) {
	forEachPort(t, scpiQueries, func(_ *testing.T, s *site, p *program) {
		for cycle := range 6 {
			if cycle == 3 {
				s.outage(5 * time.Second)
			}
			p.poll(scpiQueries, 2*time.Second, 0)
			p.poll(scpiQueries, 2*time.Second, 0)
			p.poll(scpiQueries, 2*time.Second, 2*time.Second)
		}
		p.wantInStep(scpiQueries)
	})
}

// Such a program reads nothing until its whole response is there.
func TestProgramThatCountsItsInput(t *testing.T) {
	for _, with := range []protocol{modbusReads, scpiQueries} {
		for _, tick := range []time.Duration{10 * time.Millisecond, 100 * time.Millisecond} {
			onSite(t, profile.Rule{}, with.respond, func(t *testing.T, s *site) {
				s.setThink(23 * time.Millisecond)
				p := s.open("pty")
				for range 4 {
					p.count(with, tick, time.Second)
					time.Sleep(rest)
				}
				s.outage(3 * time.Second)
				p.count(with, tick, 10*time.Second)
			})
		}
	}
}

// A busy loop cannot be told from a read that blocks. It must not wait for ever.
func TestProgramThatBeginsToCountItsInput(t *testing.T) {
	for with, within := range map[*protocol]time.Duration{&modbusReads: 2 * time.Minute, &scpiQueries: 10 * time.Second} {
		onSite(t, profile.Rule{}, with.respond, func(t *testing.T, s *site) {
			p := s.open("pty")
			p.pollFor(2*time.Second, *with, timeout, rest)
			s.outage(3 * time.Second)
			p.count(*with, 100*time.Millisecond, within)
		})
	}
}

// count sends the next request, and checks on a tick whether the whole response is there.
func (p *program) count(with protocol, tick, within time.Duration) {
	p.site.T.Helper()
	p.polls++
	want := with.response(p.polls)
	p.write(with.request(p.polls))
	for range within / tick {
		time.Sleep(tick)
		if n, _, _ := (terminal{p.input}).Unread(); n == len(want) {
			break
		}
	}
	p.wantBytes(want, 0)
}

// After an outage, each poll is sent late because of the one before. That delay must die out.
func TestAbsentUnitDoesNotStarveASlowOne(t *testing.T) {
	for _, think := range []time.Duration{500 * time.Millisecond, 800 * time.Millisecond} {
		forEachPort(t, modbusReads, func(t *testing.T, s *site, p *program) {
			s.setThink(think)
			for cycle := range 30 {
				if cycle == 5 {
					s.outage(3 * time.Second)
				}
				if cycle == 20 {
					p.failed = 0
				}
				p.write(request(3, absentRegister))
				time.Sleep(time.Second)
				p.poll(modbusReads, time.Second, 10*time.Millisecond)
			}
			if p.failed+p.wrong > 0 {
				t.Errorf("the unit needs %v: %d timeouts long after the outage, and %d wrong values; want none", think, p.failed, p.wrong)
			}
		})
	}
}

// A short pause that meets the request to an absent unit must not cost the next poll a round trip.
func TestAbsentUnitOnASatelliteLink(t *testing.T) {
	const roundTrip, pause = 660 * time.Millisecond, 220 * time.Millisecond
	for _, timeout := range []time.Duration{1500 * time.Millisecond, 2 * time.Second, 3200 * time.Millisecond} {
		for at := time.Duration(0); at < timeout+time.Second; at += 70 * time.Millisecond {
			onSite(t, profile.Rule{}, modbusUnit, func(t *testing.T, s *site) {
				s.setRoundTrip(roundTrip)
				p := s.open("tcp")
				p.pollFor(5*time.Second, modbusReads, 3*time.Second, 300*time.Millisecond)
				for range 3 {
					time.AfterFunc(at, func() { s.stall(pause) })
					p.write(request(3, absentRegister))
					time.Sleep(timeout + 300*time.Millisecond)
					for range 3 {
						p.poll(modbusReads, roundTrip+pause+200*time.Millisecond, 300*time.Millisecond)
					}
				}
				if p.failed+p.wrong > 0 {
					t.Errorf("timeout %v, pause after %v: %d slow polls and %d wrong values, want none", timeout, at, p.failed, p.wrong)
				}
			})
		}
	}
}

// An upload delays each request alike. An unanswered one must neither hold the next poll back, nor take its response.
func TestUnansweredRequestDuringAnUpload(t *testing.T) {
	const timeout, rest = 1500 * time.Millisecond, 300 * time.Millisecond
	for name, unanswered := range map[string][]byte{
		"absent unit":     modbus.Seal([]byte{absentUnit, 3, 0, 0, 0, 1}),
		"absent register": request(3, absentRegister),
	} {
		for _, kind := range []string{"tcp", "pty"} {
			for _, isAtOwner := range []bool{true, false} {
				for start := 5 * time.Second; start < 9*time.Second; start += 500 * time.Millisecond {
					onSite(t, profile.Rule{}, modbusUnit, func(t *testing.T, s *site) {
						end := s.upload(start, 3*time.Second, isAtOwner)
						p := s.open(kind)
						for time.Since(end) < 10*time.Second {
							for range 5 {
								p.poll(modbusReads, timeout, rest)
							}
							p.write(unanswered)
							time.Sleep(timeout + rest)
						}
						if p.failed+p.wrong > 0 {
							t.Errorf("%s on %s, upload after %v, at the owner: %t: %d failed polls and %d wrong values, want none",
								name, kind, start, isAtOwner, p.failed, p.wrong)
						}
					})
				}
			}
		}
	}
}

// A paused agent reads a request late, so the program seems to give it up sooner than it does.
func TestPauseDoesNotShortenTheTimeout(t *testing.T) {
	const timeout, rest, pause = 1500 * time.Millisecond, 300 * time.Millisecond, 400 * time.Millisecond
	unanswered := modbus.Seal([]byte{absentUnit, 3, 0, 0, 0, 1})
	for pausedCycle := range 3 {
		onSite(t, profile.Rule{}, modbusUnit, func(t *testing.T, s *site) {
			end := s.upload(20*time.Second, 3*time.Second, true)
			p := s.open("tcp")
			for cycle := 0; time.Now().Before(end); cycle++ {
				for range 5 {
					p.poll(modbusReads, timeout, rest)
				}

				var late time.Duration
				if cycle == pausedCycle {
					late = pause
				}
				time.Sleep(late)
				_, _ = p.use.SendStamped(unanswered, p.use.Clock.Now().Dated(late))
				time.Sleep(timeout + rest - late)
			}
			if p.failed+p.wrong > 0 {
				t.Errorf("pause in cycle %d: %d failed polls and %d wrong values in a later upload, want none", pausedCycle, p.failed, p.wrong)
			}
		})
	}
}

// A pause or a restart can make the program seem more patient than it is. A response that arrives just after its timeout
// would then be read by the next poll.
func TestPauseDoesNotLengthenTheTimeout(t *testing.T) {
	const timeout, rest, pause = time.Second, 2 * time.Second, 6 * time.Second
	unanswered := modbus.Seal([]byte{absentUnit, 3, 0, 0, 0, 1})
	writeInPause := func(p *program, requests []byte) {
		time.Sleep(pause)
		_, _ = p.use.SendStamped(requests, p.use.Clock.Now().Dated(pause).Earlier(pause))
		time.Sleep(rest)
	}

	for name, play := range map[string]func(p *program){
		"one request in the pause":  func(p *program) { writeInPause(p, request(3, 100)) },
		"two requests in the pause": func(p *program) { writeInPause(p, slices.Concat(request(3, 100), request(3, 101))) },
		"two timeouts after the pause": func(p *program) {
			time.Sleep(timeout)
			_, _ = p.use.SendStamped(unanswered, p.use.Clock.Now().Dated(timeout+rest).Earlier(timeout+rest))
			time.Sleep(rest)
			p.write(unanswered)
			time.Sleep(timeout + rest)
		},
		"a restart": func(p *program) {
			p.write(unanswered)
			p.restartAgent(timeout)
			time.Sleep(rest)
		},
		"a timeout before the program's rest is known": func(p *program) {
			p.restartAgent(timeout)
			p.write(unanswered)
			time.Sleep(timeout + rest)
		},
		"the request after a timeout is read late": func(p *program) {
			const late = 600 * time.Millisecond
			p.write(unanswered)
			time.Sleep(timeout + rest + late)
			_, _ = p.use.SendStamped(request(3, 100), p.use.Clock.Now().Dated(late))
			p.wantBytes(value(100), timeout-late)
			time.Sleep(rest)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, profile.Rule{}, modbusUnit, func(_ *testing.T, s *site) {
				p := s.open("tcp")
				p.pollFor(10*time.Second, modbusReads, timeout, rest)
				play(p)
				p.pollFor(10*time.Second, modbusReads, timeout, rest)

				s.stall(timeout + 200*time.Millisecond)
				p.pollFor(10*time.Second, modbusReads, timeout, rest)
				p.wantInStep(modbusReads)
			})
		})
	}
}

// The gap after the last request of a cycle includes the program's rest, so it says less than an earlier, shorter one.
func TestRestAfterACycleDoesNotLengthenTheTimeout(t *testing.T) {
	const timeout, rest = time.Second, 2 * time.Second
	unanswered := modbus.Seal([]byte{absentUnit, 3, 0, 0, 0, 1})
	onSite(t, profile.Rule{}, modbusUnit, func(_ *testing.T, s *site) {
		p := s.open("tcp")
		p.write(unanswered)
		time.Sleep(timeout)
		for range 4 {
			p.poll(modbusReads, timeout, rest)
			p.poll(modbusReads, timeout, 0)
		}
		p.write(unanswered)
		time.Sleep(timeout + rest)

		p.poll(modbusReads, timeout, 0)
		s.stall(timeout + 200*time.Millisecond)
		p.poll(modbusReads, timeout, rest)
		p.wantInStep(modbusReads)
	})
}

// A long rest counts even if the request that ends it is read late, and its response comes after the timeout.
func TestPauseDoesNotHideALongRest(t *testing.T) {
	const timeout, rest, pause = time.Second, time.Minute, 2 * time.Second
	for _, perCycle := range []int{1, 2} {
		onSite(t, profile.Rule{}, modbusUnit, func(_ *testing.T, s *site) {
			p := s.open("tcp")
			for range perCycle {
				p.poll(modbusReads, timeout, 0)
			}
			time.Sleep(rest + pause)
			_, _ = p.use.SendStamped(request(3, 100), p.use.Clock.Now().Dated(pause).Earlier(pause).AddOutageAge(time.Second))
			time.Sleep(timeout + rest - pause)
			p.wantInStep(modbusReads)
		})
	}
}

// The round trip leaves little of the timeout. Some polls fail until the longer response time has become the usual one,
// which must happen in the first half of the upload.
func TestPollerWithAShortTimeoutRecoversDuringAnUpload(t *testing.T) {
	const timeout, rest = time.Second, 100 * time.Millisecond
	counting := func(p *program) { // as with pyserial's in_waiting
		p.polls++
		want := modbusReads.response(p.polls)
		p.write(modbusReads.request(p.polls))
		isThere := false
		for end := time.Now().Add(timeout); !isThere && time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
			p.change(func() { isThere = len(p.data) >= len(want) })
		}
		switch {
		case !isThere:
			p.failed++
		case !bytes.Equal(p.read(len(want), 0), want):
			p.wrong++
		}
		time.Sleep(rest)
	}
	blocking := func(p *program) { p.poll(modbusReads, timeout, rest) }

	for _, scene := range []struct {
		name, kind string
		poll       func(*program)
	}{{"blocking", "pty", blocking}, {"blocking", "tcp", blocking}, {"counting", "pty", counting}} {
		for _, ramp := range []time.Duration{time.Millisecond, 3 * time.Second} {
			for start := 5 * time.Second; start < 7*time.Second; start += 200 * time.Millisecond {
				onSite(t, profile.Rule{}, modbusUnit, func(t *testing.T, s *site) {
					end := s.upload(start, ramp, true)
					p := s.open(scene.kind)
					pollUntil := func(until time.Time) {
						for time.Now().Before(until) {
							for range 3 {
								scene.poll(p)
							}
							p.write(request(3, absentRegister))
							time.Sleep(timeout + rest)
						}
					}

					pollUntil(end.Add(-22 * time.Second))
					p.failed = 0
					pollUntil(end.Add(-7 * time.Second))
					if p.failed+p.wrong > 0 {
						t.Errorf("%s poller on %s, upload after %v within %v: %d later timeouts and %d wrong values, want none",
							scene.name, scene.kind, start, ramp, p.failed, p.wrong)
					}
				})
			}
		}
	}
}

// Each response arrives while the program rests after its timeout. It gets timeouts for as long as that lasts.
func TestUploadBeyondTheTimeoutGivesNoWrongValue(t *testing.T) {
	onSite(t, profile.Rule{}, modbusUnit, func(_ *testing.T, s *site) {
		end := s.upload(5*time.Second, 3*time.Second, true)
		p := s.open("pty")
		p.pollFor(time.Until(end)+5*time.Second, modbusReads, 500*time.Millisecond, time.Second)
		p.wantInStep(modbusReads)
	})
}

// The program gives the absent unit up before the ACK of that request arrives, although the link is not delayed.
func TestAbsentUnitWithATimeoutCloseToTheRoundTrip(t *testing.T) {
	const roundTrip, timeout = 660 * time.Millisecond, 800 * time.Millisecond
	for _, kind := range []string{"tcp", "pty"} {
		onSite(t, profile.Rule{}, modbusUnit, func(t *testing.T, s *site) {
			s.setRoundTrip(roundTrip)
			p := s.open(kind)
			time.Sleep(3 * time.Second)
			for range 5 {
				p.pollFor(3*time.Second, modbusReads, timeout, 0)
				p.write(request(3, absentRegister))
				time.Sleep(timeout)
			}
			if p.failed+p.wrong > 0 {
				t.Errorf("%s: %d failed polls and %d wrong values, want none", kind, p.failed, p.wrong)
			}
		})
	}
}

// A poll that was held back can time out. Its response must not reach the next poll, even if the program has once waited
// almost as long for another.
func TestHeldPollOnASatelliteLinkGivesNoWrongValue(t *testing.T) {
	const roundTrip, pause = 688 * time.Millisecond, 182 * time.Millisecond
	const timeout, rest = 1054 * time.Millisecond, 110 * time.Millisecond
	onSite(t, profile.Rule{}, modbusUnit, func(t *testing.T, s *site) {
		s.setRoundTrip(roundTrip)
		s.setThink(116 * time.Millisecond)
		p := s.open("tcp")
		time.Sleep(3 * time.Second)
		pauseAtTheOwner := func() { time.AfterFunc(roundTrip/2-20*time.Millisecond, func() { s.stall(pause) }) }
		p.pollFor(5*time.Second, modbusReads, timeout, rest)
		pauseAtTheOwner()
		p.pollFor(5*time.Second, modbusReads, timeout, rest)

		pauseAtTheOwner()
		p.write(request(3, absentRegister))
		time.Sleep(timeout + rest)
		p.pollFor(10*time.Second, modbusReads, timeout, rest)
		p.wantInStep(modbusReads)
	})
}

// The logger's reader pairs the responses by their position.
func TestQueriesOnAnUnevenTimer(t *testing.T) {
	forEachPort(t, scpiQueries, func(_ *testing.T, s *site, p *program) {
		for cycle := range 10 {
			if cycle == 3 {
				s.outage(8 * time.Second)
			}
			p.write(scpiQueries.request(1))
			time.Sleep(500 * time.Millisecond)
			p.write(scpiQueries.request(2))
			time.Sleep(1500 * time.Millisecond)
		}
		p.wantBytes(bytes.Repeat(slices.Concat(scpiQueries.response(1), scpiQueries.response(2)), 10), time.Second)
	})
}

// A device that has just been powered up responds more slowly than usual, but within the program's timeout. The fault
// ends at each moment of a poll.
func TestSlowFirstResponseGivesNoWrongValue(t *testing.T) {
	const timeout = 500 * time.Millisecond
	for _, first := range []time.Duration{20 * time.Millisecond, 200 * time.Millisecond, 450 * time.Millisecond} {
		for _, length := range []time.Duration{3 * time.Second, 20 * time.Second} {
			for extra := time.Duration(0); extra < timeout+rest; extra += 100 * time.Millisecond {
				for name, fault := range map[string]func(*site, time.Duration){"replug": (*site).replug, "outage": (*site).outage} {
					t.Run(fmt.Sprintf("%s of %v, response after %v", name, length+extra, first), func(t *testing.T) {
						onSite(t, profile.Rule{}, modbusUnit, func(_ *testing.T, s *site) {
							p := s.open("pty")
							p.pollFor(3*time.Second, modbusReads, timeout, rest)
							s.delayNextResponse(first)
							fault(s, length+extra)
							p.pollFor(length+5*time.Second, modbusReads, timeout, rest)
							p.wantInStep(modbusReads)
						})
					})
				}
			}
		}
	}
}
