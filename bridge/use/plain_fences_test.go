package use_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/problem"
)

// logFor polls on a timer, and returns how many responses are missing.
func (p *program) logFor(d, interval time.Duration) (missing int) {
	for range d / interval {
		p.write(request(3, 1))
		missing += 7 - len(p.read(1<<10, interval))
	}
	return missing / 7
}

// A logger sends a poll before the previous response has arrived. After a fault, it must soon get all of them again.
func TestLoggerOnATimerRecovers(t *testing.T) {
	for name, fault := range map[string]func(s *site){
		"stall":       func(s *site) { s.stall(3 * time.Second) },
		"outage":      func(s *site) { s.outage(3 * time.Second) },
		"slower path": func(*site) {},
	} {
		for _, kind := range []string{"pty", "tcp"} {
			onSite(t, profile.Rule{}, modbusUnit, func(t *testing.T, s *site) {
				slowsAt := time.Now().Add(10 * time.Second)
				half := func() time.Duration {
					if name == "slower path" && time.Now().Before(slowsAt) {
						return 15 * ms
					}
					return 300 * ms
				}
				s.setDelays(half, half)
				p := s.open(kind)

				p.logFor(10*time.Second, 500*ms)
				fault(s)
				p.logFor(10*time.Second, 500*ms)
				if missing := p.logFor(3*time.Minute, 500*ms); missing != 0 {
					t.Errorf("%s on %s: %d later responses are missing, want none", name, kind, missing)
				}
			})
		}
	}
}

// The round trip wanders between 40 and 400 ms, as on LTE. Once it has done so, that is not a stall.
func TestLoggerOnAWanderingLink(t *testing.T) {
	onSite(t, profile.Rule{}, modbusUnit, func(t *testing.T, s *site) {
		began := time.Now()
		half := func() time.Duration {
			phase := time.Since(began) % (6 * time.Second)
			return 20*ms + min(phase, 6*time.Second-phase)*6/100
		}
		s.setDelays(half, half)
		p := s.open("pty")

		p.logFor(12*time.Second, 250*ms)
		if missing := p.logFor(3*time.Minute, 250*ms); missing != 0 {
			t.Errorf("%d responses are missing, want none", missing)
		}
	})
}

// A poller without a rest looks like a logger, except that the link slows it down.
func TestSlowlyFillingQueueGivesNoWrongValue(t *testing.T) {
	for _, ramp := range []time.Duration{3 * time.Second, 15 * time.Second} {
		onSite(t, profile.Rule{}, modbusUnit, func(_ *testing.T, s *site) {
			end := s.upload(5*time.Second, ramp, true)
			p := s.open("pty")
			p.pollFor(time.Until(end)+5*time.Second, modbusReads, 500*ms, 0)
			p.wantInStep(modbusReads)
		})
	}
}

// libmodbus takes a refused write for a failed command.
func TestModbusPollerCanAlwaysWrite(t *testing.T) {
	onSite(t, profile.Rule{}, modbusUnit, func(t *testing.T, s *site) {
		p := s.open("pty")
		p.pollFor(3*time.Second, modbusReads, timeout, rest)
		s.stall(1500 * ms)
		p.poll(modbusReads, timeout, 0)

		p.await(time.Now().Add(50*time.Second), func() bool {
			if p.isPaused {
				t.Error("the program's output was paused")
			}
			return p.isPaused
		})
		p.wantInStep(modbusReads)
	})
}

// Without a pause, the next poll can read the byte that is on offer. That must not shift its response.
func TestOfferedByteShiftsNothing(t *testing.T) {
	onSite(t, profile.Rule{}, modbusUnit, func(_ *testing.T, s *site) {
		p := s.open("pty")
		p.pollFor(3*time.Second, modbusReads, timeout, rest)
		s.stall(time.Second)
		p.poll(modbusReads, timeout, 0)

		p.await(time.Now().Add(time.Second), func() bool { return len(p.data) == 1 })
		stray := p.read(1, 0)
		p.write(request(3, 500))
		p.change(func() { p.data = stray })
		p.wantBytes(value(500), time.Second)
		p.wantInStep(modbusReads)
	})
}

// More writes pile up than a session has room for fences.
func TestManyWritesOfAnOutageStayApart(t *testing.T) {
	e := equipment{IsModbus: true, Think: 10 * ms, RoundTrip: 2 * ms}
	onModel(t, e, profile.Rule{Hold: 2 * time.Minute}, "pty", func(t *testing.T, m *model) {
		p := &modelPoller{model: m, timeout: 200 * ms, writeEvery: 1, ignoredEvery: 9999}
		p.pollFor(time.Second)
		m.Running.Go(func() { m.cutLink(time.Minute) })
		p.pollFor(90 * time.Second)

		for _, q := range p.asked {
			if n := m.timesHeard(q); n != 1 {
				t.Fatalf("the unit got % x %d times, want once", q, n)
			}
		}
	})
}

// In these scenes the link delays nothing, so a socket must get its response at once.
func TestDeviceAndProgramCauseNoDelay(t *testing.T) {
	for name, play := range map[string]func(s *site, p *program){
		"a slow query behind a long write": func(s *site, p *program) {
			s.setThink(4 * time.Second)
			s.stall(50 * ms) // the port gets both writes together
			p.write([]byte("DATA " + strings.Repeat("1,", 200) + "1\n"))
			p.poll(scpiQueries, 4100*ms, 0)
		},
		"a cut that ends before a slow response": func(s *site, p *program) {
			s.setThink(4 * time.Second)
			time.AfterFunc(200*ms, func() { s.outage(1500 * ms) })
			p.poll(scpiQueries, 4100*ms, 0)
		},
		"a response in slow pieces": func(s *site, p *program) {
			p.write([]byte("TRACE?\n"))
			for _, piece := range slices.Concat(slices.Repeat([]string{"1,"}, 100), []string{"1\n"}) {
				time.Sleep(time.Second)
				s.say(piece)
				p.wantBytes([]byte(piece), ms)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, profile.Rule{}, instrument, func(t *testing.T, s *site) {
				p := s.open("tcp")
				p.pollFor(2*time.Second, scpiQueries, timeout, rest)
				play(s, p)
				if p.failed+p.wrong > 0 {
					t.Errorf("%d timeouts and %d wrong values, want none", p.failed, p.wrong)
				}
			})
		})
	}
}

// The session of a patient program outlasts the hold time for its response, but not for the device's reports.
func TestPatientProgramGetsNoOldReport(t *testing.T) {
	for _, isOld := range []bool{false, true} {
		e := equipment{Think: 20 * ms, Ending: "line", RoundTrip: 30 * ms, IsOld: isOld}
		onModel(t, e, profile.Rule{}, "pty", func(t *testing.T, m *model) {
			p := patientOn(m)
			p.pollFor(15 * time.Second)
			m.Running.Go(func() { m.cutSilently(time.Minute) })
			time.AfterFunc(2*time.Second, func() { m.say([]byte("badge 7\n")) })
			time.Sleep(time.Second)

			p.timeout = 2 * time.Minute
			p.poll() // fails if it reads the badge
			if !p.isInStep && m.hungUp() == nil {
				t.Error("the program has neither got its response, nor been hung up")
			}
		})
	}
}

func patientOn(m *model) *modelPoller {
	return &modelPoller{model: m, timeout: 5 * time.Minute, rest: time.Second, writeEvery: 9999, ignoredEvery: 9999}
}

// A query that has certainly not reached the device is sent when the device is back.
func TestPatientProgramOutlastsALongFault(t *testing.T) {
	for name, test := range map[string]struct {
		polls, after time.Duration // how long it polls before the fault, and when in the fault it asks again
		fault        func(*model, time.Duration)
		restarts     bool
	}{
		"a stop of the owner":    {20 * time.Second, time.Second, (*model).restartOwner, false},
		"an unplugged adapter":   {20 * time.Second, time.Second, (*model).replugAdapter, false},
		"a power cut":            {20 * time.Second, 5 * time.Second, (*model).cutPower, false},
		"a cut early in its run": {2 * time.Second, 5 * time.Second, (*model).cutSilently, false},
		"a cut after a restart":  {20 * time.Second, time.Second, (*model).cutSilently, true},
		"a cut before its query": {20 * time.Second, 40 * time.Second, (*model).cutSilently, false},
	} {
		onModel(t, equipment{Think: 20 * ms, Ending: "line", RoundTrip: 30 * ms}, profile.Rule{}, "pty", func(t *testing.T, m *model) {
			p := patientOn(m)
			p.pollFor(test.polls)
			if test.restarts {
				m.restartConsumer(time.Second)
				time.Sleep(3 * time.Second)
			}
			m.Running.Go(func() { test.fault(m, time.Minute) })
			time.Sleep(test.after)
			p.poll()

			if n := m.timesHeard(p.asked[len(p.asked)-1]); n != 1 || p.timeouts > 0 || m.hungUp() != nil {
				t.Errorf("%s: the query arrived %d times, with %d timeouts and the hang-up %v; want once, and neither", name, n, p.timeouts, m.hungUp())
			}
		})
	}
}

// Two round trips are longer than the interval between two polls.
func TestPollerRecoversWithAnOldOwnerOnASlowLink(t *testing.T) {
	for _, length := range []time.Duration{1500 * ms, 3200 * ms, 5700 * ms, 40 * time.Second} {
		onModel(t, equipment{IsModbus: true, Think: 20 * ms, RoundTrip: 600 * ms, IsOld: true}, profile.Rule{}, "pty", func(t *testing.T, m *model) {
			p := &modelPoller{model: m, timeout: time.Second, writeEvery: 9999, ignoredEvery: 9999}
			time.AfterFunc(15*time.Second, func() { m.cutLink(length) })
			p.pollFor(length + 45*time.Second)
			if !p.isInStep {
				t.Errorf("after a cut of %v, the poller still times out", length)
			}
		})
	}
}

// The instrument ends its lines with a carriage return, and goes on sending readings after a query.
func TestReadingsAfterAResponseAreNotDelayed(t *testing.T) {
	onSite(t, profile.Rule{}, func([]byte) []byte { return []byte("+1.0\r") }, func(_ *testing.T, s *site) {
		p := s.open("tcp")
		p.write([]byte("READ?\n"))
		p.wantBytes([]byte("+1.0\r"), time.Second)
		for range 20 {
			time.Sleep(time.Second)
			s.say("+2.0\r")
			p.wantBytes([]byte("+2.0\r"), ms)
		}
	})
}

// The reading follows the echo like a prompt, but its length varies. A shorter one is not a timeout.
func TestPatientProgramOfAnInstrumentThatEchoes(t *testing.T) {
	readings := slices.Repeat([]string{"10.5\n", "9.5\n"}, 7)
	sent := 0
	respond := func(q []byte) []byte {
		sent++
		return append(slices.Clone(q), readings[sent-1]...)
	}
	onSite(t, profile.Rule{}, respond, func(_ *testing.T, s *site) {
		p := s.open("pty")
		for i, reading := range readings {
			if i == len(readings)-1 {
				s.outage(time.Minute)
			}
			p.write([]byte("MEAS?\n"))
			p.wantBytes([]byte("MEAS?\n"+reading), 2*time.Minute)
			time.Sleep(time.Duration(1+i*i%5) * time.Second)
		}
	})
}

// Each response comes well within the timeout, also after the path has become slower for good.
func TestSocketPollerGetsUsedToASlowerPath(t *testing.T) {
	onSite(t, profile.Rule{}, instrument, func(t *testing.T, s *site) {
		slowsAt := time.Now().Add(5 * time.Minute)
		half := func() time.Duration {
			if time.Now().Before(slowsAt) {
				return 15 * ms
			}
			return 300 * ms
		}
		s.setDelays(half, half)
		s.setThink(350 * ms)

		p := s.open("tcp")
		p.pollFor(20*time.Minute, scpiQueries, 3*time.Second, time.Minute)
		if p.failed > 1 || p.wrong > 0 {
			t.Errorf("%d timeouts and %d wrong values, want at most one timeout", p.failed, p.wrong)
		}
	})
}

func TestOldOwnerIsNamedOnlyForAPoller(t *testing.T) {
	for _, test := range []struct {
		isOld bool
		write string
		want  problem.Code
	}{{true, "MEAS? 0001\n", problem.NoteOwnerOutdated}, {true, "G1 X10 Y10\n", ""}, {true, "", ""}, {false, "MEAS? 0001\n", ""}} {
		onModel(t, equipment{Ending: "line", IsOld: test.isOld}, profile.Rule{}, "pty", func(t *testing.T, m *model) {
			m.write([]byte(test.write))
			if got := m.memory.OwnerNote(); got.Code != test.want {
				t.Errorf("%+v: got the note %+v", test, got)
			}
		})
	}
}

// A door controller answers polls, and also reports by itself. An outage may cost it a late response, but no report.
func TestReportsAfterALateResponseArrive(t *testing.T) {
	for _, with := range []struct{ request, response string }{{"MEAS?\n", "1.5\n"}, {string(request(3, 1)), string(modbusUnit(request(3, 1)))}} {
		for _, kind := range []string{"pty", "tcp"} {
			onSite(t, profile.Rule{}, func([]byte) []byte { return nil }, func(t *testing.T, s *site) {
				p := s.open(kind)
				p.write([]byte(with.request))
				time.Sleep(100 * ms)

				s.outage(8 * time.Second)
				s.say(with.response)
				time.Sleep(2 * time.Second)
				p.write([]byte("OPEN\n"))
				s.say("door 1\n")
				time.Sleep(10 * ms)
				s.say("door 2\n")
				if got, want := string(p.read(99, 12*time.Second)), "door 1\ndoor 2\n"; got != want {
					t.Errorf("after %q on %s, the program has read %q, want %q", with.request, kind, got, want)
				}
			})
		}
	}
}
