package use_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/scope"
)

// longFaults outlast the hold time.
var longFaults = map[string]func(s *site){
	"outage":      func(s *site) { s.outage(40 * time.Second) },
	"long outage": func(s *site) { s.outage(6 * time.Minute) },
	"replug":      func(s *site) { s.replug(20 * time.Second) },
	"long replug": func(s *site) { s.replug(100 * time.Second) },
}

const longestFault = 6*time.Minute + 30*time.Second

// stream makes the device send a numbered line at each interval, for d.
func (s *site) stream(format string, interval, d time.Duration) {
	s.Running.Go(func() {
		for n := range int(d / interval) {
			s.say(fmt.Sprintf(format, n))
			time.Sleep(interval)
		}
	})
}

func TestPollerKeepsItsPort(t *testing.T) {
	for name, fault := range longFaults {
		for _, with := range []protocol{modbusReads, scpiQueries, upsQueries} {
			t.Run(name, func(t *testing.T) {
				forEachPort(t, with, func(_ *testing.T, s *site, p *program) {
					p.pollFor(10*time.Second, with, timeout, 2*time.Second)
					fault(s)
					p.pollFor(longestFault, with, timeout, 2*time.Second)
					p.wantInStep(with)
				})
			})
		}
	}
}

func TestPollerThatStartsInAnOutageKeepsItsPort(t *testing.T) {
	onSite(t, profile.Rule{}, modbusUnit, func(_ *testing.T, s *site) {
		s.outage(time.Minute)
		p := s.open("pty")
		p.pollFor(70*time.Second, modbusReads, timeout, rest)
		p.wantInStep(modbusReads)
	})
}

func TestCommandThatMaxStaleDropsIsNoLoss(t *testing.T) {
	for maxStale, isHungUp := range map[time.Duration]bool{0: true, time.Second: false, 12 * time.Second: true, time.Hour: true} {
		for name, fault := range longFaults {
			t.Run(fmt.Sprint(maxStale, "/", name), func(t *testing.T) {
				onSite(t, profile.Rule{MaxStale: maxStale}, modbusUnit, func(t *testing.T, s *site) {
					p, write := s.open("pty"), request(6, 1)
					p.pollFor(10*time.Second, modbusReads, timeout, rest)
					fault(s)
					time.Sleep(8 * time.Second)
					for _, pause := range []time.Duration{10 * time.Second, longestFault} {
						p.write(write)
						time.Sleep(pause)
					}
					if p.isHungUp() != isHungUp || s.count(write) != 0 {
						t.Errorf("hung up: %v, want %v; %d writes have arrived, want 0", p.isHungUp(), isHungUp, s.count(write))
					}
				})
			})
		}
	}
}

func TestReaderAfterALostCommandIsHungUp(t *testing.T) {
	for command, isHungUp := range map[string]bool{"START\n": true, "": false} {
		onSite(t, profile.Rule{}, upsQueries.respond, func(t *testing.T, s *site) {
			echo := s.open("pty")
			time.Sleep(time.Second)
			s.outage(2 * time.Minute)
			echo.write([]byte(command))
			echo.use.Finish(session.DefaultHold, nil)
			time.Sleep(20 * time.Second)

			cat := s.open("pty")
			time.Sleep(3 * time.Minute)
			if cat.isHungUp() != isHungUp {
				t.Errorf("after %q, the reader is hung up: %v, want %v", command, !isHungUp, isHungUp)
			}
		})
	}
}

func TestWhoIsHungUpAfterALongFault(t *testing.T) {
	job := func(_ *site, p *program) {
		for n := 0; n < 100 && !p.isHungUp(); n++ {
			p.write(fmt.Appendf(nil, "G1 X%d\n", n%2))
			p.read(3, time.Second)
		}
	}
	ask := func(request string) func(*site, *program) {
		return func(_ *site, p *program) {
			p.write([]byte(request))
			p.read(99, time.Second)
		}
	}
	pollUPS := func(_ *site, p *program) { p.pollFor(longestFault, upsQueries, timeout, 2*time.Second) }
	then := func(steps ...func(*site, *program)) func(*site, *program) {
		return func(s *site, p *program) {
			for _, step := range steps {
				step(s, p)
			}
		}
	}
	nmea := func(s *site, _ *program) { s.say("$GNRMC,120000,A*00\r\n") }
	report := func(s *site, _ *program) { s.say("door 1\n") }
	writeLater := func(s *site, p *program) {
		time.Sleep(time.Minute)
		p.write([]byte("PING\n"))
	}
	nothing := func(*site, *program) {}

	const always, atReplug, never = "", "replug", "never" // a part of the names of the faults
	for name, test := range map[string]struct {
		before, during func(*site, *program)
		isHungUp       string
	}{
		"a job":                             {job, job, always},
		"a job that begins in the fault":    {nothing, job, always},
		"a program that set its device up":  {ask("X21\n"), nothing, atReplug},
		"a program that asked only once":    {ask("Q17\n"), nothing, atReplug},
		"a poller that set its device up":   {then(ask("X21\n"), pollUPS), pollUPS, atReplug},
		"a panel that misses a report":      {then(ask("Q17\n"), writeLater), report, always},
		"a poller that sends a command":     {pollUPS, ask("OFF\n"), always},
		"a poller that does not ask again":  {pollUPS, ask("Q230\n"), always},
		"a listener":                        {nothing, nothing, never},
		"a poller that asked for the model": {then(ask("Q17\n"), pollUPS), pollUPS, never},
		"a poller that rests meanwhile":     {pollUPS, nothing, never},
		"gpsd":                              {then(ask("$PUBX\n"), nmea, writeLater), nmea, atReplug},
	} {
		if !scope.HasCase(t, name == "a job" || name == "a listener" || name == "a program that set its device up") {
			continue
		}
		for faultName, fault := range longFaults {
			t.Run(name+"/"+faultName, func(t *testing.T) {
				forEachPort(t, upsQueries, func(t *testing.T, s *site, p *program) {
					test.before(s, p)
					time.Sleep(time.Second)
					fault(s)
					time.Sleep(time.Second)
					test.during(s, p)
					time.Sleep(longestFault)
					if want := strings.Contains(faultName, test.isHungUp); p.isHungUp() != want {
						t.Errorf("hung up: %t, want %t", p.isHungUp(), want)
					}
				})
			})
		}
	}
}

func TestWhoIsHungUpAfterALongFaultAtFullSize(t *testing.T) { TestWhoIsHungUpAfterALongFault(t) }

func TestCommandInALongWaitGetsOneHoldTime(t *testing.T) {
	for outage, arrives := range map[time.Duration]bool{70 * time.Second: true, 80 * time.Second: false} {
		forEachPort(t, upsQueries, func(t *testing.T, s *site, p *program) {
			s.outage(outage)
			time.Sleep(time.Minute)
			p.write([]byte("OFF\n"))
			time.Sleep(time.Minute)
			if got := s.count([]byte("OFF\n")) == 1; got != arrives || p.isHungUp() == arrives {
				t.Errorf("outage of %v: arrived: %t, hung up: %t; want %t and %t", outage, got, p.isHungUp(), arrives, !arrives)
			}
		})
	}
}

func TestShortReplug(t *testing.T) {
	for name, test := range map[string]struct {
		kind     string
		play     func(s *site, p *program)
		isHungUp bool
	}{
		"a command without its ok": {isHungUp: true, play: (*site).interruptJob},
		"the same at a board":      {kind: "board", play: (*site).interruptJob},
		"a program that has set its device up": {isHungUp: true, play: func(s *site, p *program) {
			p.write([]byte("X21\n"))
			s.stream("%d\n", time.Second, 5*time.Second)
			time.Sleep(5 * time.Second)
			s.replug(3 * time.Second)
		}},
		"a listener": {play: func(s *site, _ *program) {
			s.stream("%d\n", time.Second, 50*time.Second)
			time.Sleep(5 * time.Second)
			s.replug(3 * time.Second)
		}},
		"a command during the replug": {play: func(s *site, p *program) {
			time.Sleep(time.Minute)
			s.replug(3 * time.Second)
			time.Sleep(time.Second)
			p.write([]byte("G1\n"))
			p.wantBytes([]byte("ok\n"), 10*time.Second)
		}},
		"a restart of the owner": {play: func(s *site, p *program) {
			p.write([]byte("X21\n"))
			s.say("1\n")
			time.Sleep(time.Second)
			s.RestartOwner(publish.Config{})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, profile.Rule{}, instrument, func(t *testing.T, s *site) {
				s.Kind = test.kind
				p := s.open("pty")
				test.play(s, p)
				time.Sleep(time.Minute)
				if p.isHungUp() != test.isHungUp {
					t.Errorf("hung up: %t, want %t", p.isHungUp(), test.isHungUp)
				}
			})
		})
	}
}

// interruptJob unplugs the adapter while the device executes a line.
func (s *site) interruptJob(p *program) {
	for range 20 {
		p.write([]byte("G1\n"))
		p.wantBytes([]byte("ok\n"), time.Second)
		time.Sleep(time.Second)
	}
	s.setThink(time.Second)
	p.write([]byte("G2\n"))
	time.Sleep(500 * time.Millisecond)
	s.replug(3 * time.Second)
}

func TestReadingsOfAnOutage(t *testing.T) {
	const length = 2 * time.Minute
	for name, test := range map[string]struct {
		rule     profile.Rule
		interval time.Duration
		play     func(s *site, p *program) // what else happens before the outage
		outage   time.Duration
		isWhole  bool
	}{
		"ten a second":          {interval: 100 * time.Millisecond, outage: 4 * time.Minute, isWhole: true},
		"every 20 s":            {interval: 20 * time.Second, outage: 4 * time.Minute, isWhole: true},
		"after a greeting":      {interval: time.Second, outage: time.Minute, isWhole: true, play: func(_ *site, p *program) { p.write([]byte("X21\n")) }},
		"beyond 5 minutes":      {interval: time.Second, outage: 6 * time.Minute},
		"with an explicit hold": {rule: profile.Rule{Hold: 20 * time.Second}, interval: time.Second, outage: time.Minute, isWhole: true},
		"with max_stale":        {rule: profile.Rule{MaxStale: 20 * time.Second}, interval: time.Second, outage: time.Minute},
		"to a program that answers": {interval: time.Second, outage: time.Minute, play: func(_ *site, p *program) {
			time.Sleep(time.Minute)
			p.write([]byte("OPEN\n"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, test.rule, instrument, func(t *testing.T, s *site) {
				p := s.open("pty")
				total := length + test.outage + time.Minute
				s.stream("%d\n", test.interval, total)
				time.AfterFunc(length, func() { s.outage(test.outage) })
				if test.play != nil {
					test.play(s, p)
				}
				time.Sleep(total)

				got, sent := bytes.Count(p.read(1<<20, 0), []byte("\n")), int(total/test.interval)
				if gaps := p.use.View().Gaps; (got == sent) != test.isWhole || (gaps == 0 && !p.isHungUp()) != test.isWhole {
					t.Errorf("%d of %d readings arrived, with %d gaps, hung up: %t; want all: %t", got, sent, gaps, p.isHungUp(), test.isWhole)
				}
			})
		})
	}
}

// Nothing tells a card reader from a scanner if its program never writes, so a door needs max_stale.
func TestOldBadgeOpensNoDoor(t *testing.T) {
	for _, kind := range []string{"pty", "tcp"} {
		onSite(t, profile.Rule{MaxStale: time.Second}, instrument, func(t *testing.T, s *site) {
			p := s.open(kind)
			time.Sleep(time.Minute)
			s.outage(40 * time.Second)
			s.stream("old %d\n", 3*time.Second, 30*time.Second)
			time.Sleep(time.Minute)
			s.say("new\n")

			if got := string(p.read(999, time.Second)); got != "new\n" || p.use.View().Gaps == 0 {
				t.Errorf("the program read %q with %d gaps, want only the new badge, and a gap", got, p.use.View().Gaps)
			}
		})
	}
}

func TestLingeringSessionYieldsToAWriter(t *testing.T) {
	onSite(t, profile.Rule{Busy: profile.BusyRefuse}, instrument, func(t *testing.T, s *site) {
		p := s.open("pty")
		s.stream("%d\n", time.Second, 3*time.Minute)
		time.Sleep(time.Minute)
		s.outage(time.Minute)
		time.Sleep(session.DefaultHold + time.Second)
		if d := s.Device(busName); d.State != registry.StateAvailable || len(s.Publisher.Sessions()) != 1 {
			t.Errorf("the device is %v with %d sessions, want available with the lingering one", d.State, len(s.Publisher.Sessions()))
		}

		s.Set(func() { s.Down = false })
		other := s.program(client.PortOptions{})
		time.Sleep(time.Minute)
		if s.Only().Kind == "pty" || p.isHungUp() {
			t.Errorf("the device has %+v, and the listener is hung up: %t; want the writer, and false", s.Only(), p.isHungUp())
		}

		_ = other.Close()
		time.Sleep(time.Minute)
		if s.Only().Kind != "pty" {
			t.Errorf("the device has %+v, want the listener again", s.Only())
		}
	})
}

func TestOtherRulesStillHangUpAtHold(t *testing.T) {
	for name, test := range map[string]struct {
		kind   string
		hangup use.Hangup
	}{
		"hangup: outage": {"", use.HangupOutage},
		"hangup: replug": {"", use.HangupReplug},
		"a Z-Wave stick": {"zwave", use.HangupAuto},
		"a Zigbee stick": {"zigbee", use.HangupAuto},
		"an RFXtrx":      {"rfxtrx", use.HangupAuto},
	} {
		onSite(t, profile.Rule{}, instrument, func(t *testing.T, s *site) {
			s.Kind = test.kind
			p := &program{input: &input{changed: make(chan struct{})}, site: s}
			p.start(use.Options{Kind: "pty", Hangup: test.hangup}, nil)
			s.outage(20 * time.Second)
			time.Sleep(session.DefaultHold + time.Second)
			if !p.isHungUp() {
				t.Errorf("%s: the program has kept its port after the hold time", name)
			}
		})
	}
}

func TestSetupIsRememberedAcrossAgentRestart(t *testing.T) {
	for request, isHungUp := range map[string]bool{"X21\n": true, "MEAS? 1\n": false} {
		onSite(t, profile.Rule{}, instrument, func(t *testing.T, s *site) {
			p := s.open("pty")
			p.write([]byte(request))
			time.Sleep(time.Second)
			p.restartAgent(time.Second)
			s.replug(time.Minute)
			time.Sleep(2 * time.Minute)
			if p.isHungUp() != isHungUp {
				t.Errorf("after %q: hung up: %t, want %t", request, p.isHungUp(), isHungUp)
			}
		})
	}
}

// "Q1" stands for a command that switches something and reports the result. Polls of "Q230" do not make up for it.
func TestLostRepeatMustItselfBeSentAgain(t *testing.T) {
	for name, test := range map[string]struct{ isSentAgain, isHungUp bool }{"once": {false, true}, "again": {true, false}} {
		forEachPort(t, upsQueries, func(t *testing.T, s *site, p *program) {
			switchAndPoll := func(d time.Duration) {
				p.write([]byte("Q1\n"))
				p.read(3, timeout)
				p.pollFor(d, upsQueries, timeout, time.Second)
			}
			for _, d := range []time.Duration{5, 60, 9} {
				switchAndPoll(d * time.Second)
			}

			s.outage(40 * time.Second)
			p.pollFor(20*time.Second, upsQueries, timeout, time.Second)
			switchAndPoll(30 * time.Second)
			if test.isSentAgain {
				switchAndPoll(0)
			}
			p.pollFor(time.Minute, upsQueries, timeout, time.Second)
			if p.isHungUp() != test.isHungUp {
				t.Errorf("sent %s: hung up: %t, want %t", name, p.isHungUp(), test.isHungUp)
			}
		})
	}
}

func TestReadingsAreNoResponseToACommand(t *testing.T) {
	forEachPort(t, upsQueries, func(t *testing.T, s *site, p *program) {
		s.stream("%d C\n", 300*time.Millisecond, 2*time.Minute)
		for range 5 {
			time.Sleep(3 * time.Second)
			p.write([]byte("OFF\n"))
		}
		s.outage(40 * time.Second)
		p.write([]byte("OFF\n"))
		time.Sleep(session.DefaultHold + time.Second)
		if !p.isHungUp() {
			t.Error("the program has kept its port, although its command is lost")
		}
	})
}

// None of these programs has lost anything that it would not ask for again.
func TestShortGapHangsNoIdleProgramUp(t *testing.T) {
	for name, play := range map[string]func(s *site, p *program){
		"a listener whose agent was upgraded": func(s *site, p *program) {
			p.cancel(use.ErrShutdown)
			p.use.Wait()
			saved := p.use.Save()
			saved.Dialogue = nil
			p.start(use.Options{Kind: "pty", Hangup: use.HangupAuto}, saved)
			s.say("4006381\n")
			time.Sleep(time.Second)
			s.replug(3 * time.Second)
		},
		"a till that has printed": func(s *site, p *program) {
			s.Kind = "printer"
			s.Cut() // the next lookup finds the kind
			time.Sleep(time.Minute)
			p.poll(upsQueries, timeout, rest)
			p.write([]byte("TOTAL 5\n"))
			time.Sleep(20 * time.Second)
			s.replug(3 * time.Second)
		},
		"a poller that backs off": func(s *site, p *program) {
			p.pollFor(2*time.Second, scpiQueries, timeout, rest)
			s.setThink(time.Second)
			p.write(scpiQueries.request(0))
			time.Sleep(500 * time.Millisecond)
			s.replug(3 * time.Second)
			s.setThink(0)
			time.Sleep(30 * time.Second)
			p.wantInStep(scpiQueries)
		},
	} {
		onSite(t, profile.Rule{}, instrument, func(t *testing.T, s *site) {
			p := s.open("pty")
			play(s, p)
			time.Sleep(2 * time.Minute)
			if p.isHungUp() {
				t.Errorf("%s was hung up: %v", name, <-p.ended)
			}
		})
	}
}
