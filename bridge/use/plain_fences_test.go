package use_test

import (
	"bytes"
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

// The round trip wanders between 40 and 400 ms, as on LTE. Once it has done so, that is no stall.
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
	onSite(t, profile.Rule{}, instrument, func(t *testing.T, s *site) {
		p := s.open("pty")
		p.pollFor(15*time.Second, scpiQueries, timeout, rest)
		s.outage(time.Minute)
		p.write(scpiQueries.request(0))
		time.Sleep(time.Second)
		s.say("badge 7\n")

		if got := p.read(99, 2*time.Minute); bytes.Contains(got, []byte("badge")) || !p.isHungUp() {
			t.Errorf("the program read %q, and is hung up: %t; want no badge, and a hang-up", got, p.isHungUp())
		}
	})
}

func TestPatientProgramOutlastsAStopOfTheOwner(t *testing.T) {
	e := equipment{Think: 20 * ms, Ending: "line", RoundTrip: 2 * ms}
	onModel(t, e, profile.Rule{}, "pty", func(t *testing.T, m *model) {
		p := &modelPoller{model: m, timeout: time.Hour, rest: 2 * time.Second, writeEvery: 9999, ignoredEvery: 9999}
		time.AfterFunc(11*time.Second, func() { m.restartOwner(40 * time.Second) })
		p.pollFor(70 * time.Second)

		if n := m.timesHeard(e.request(reads, 7)); n != 1 || p.timeouts > 0 || m.hungUp() != nil {
			t.Errorf("the waiting query arrived %d times, with %d timeouts and the hang-up %v; want once, and neither", n, p.timeouts, m.hungUp())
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
			if got := m.right.OwnerNote(); got.Code != test.want {
				t.Errorf("%+v: got the note %+v", test, got)
			}
		})
	}
}
