package use_test

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/tests/seeds"
)

// detection is the longest time until an idle session notices an outage.
const detection = 15 * time.Second

// outageScene is a program, its device, and one fault. Its checks are "The rules" of docs/outages.md.
type outageScene struct {
	Program string // "listens", "answers", "polls" or "commands"
	SetsUp  bool   // it configures the device when it opens the port
	Reports string // the format of what the device sends unasked; empty if it sends nothing
	Fault   string
	Length  time.Duration
	IsLong  bool // it outlasts the hold time

	Hold, MaxStale time.Duration // of the rule
}

var outageFaults = map[string]func(*model, time.Duration){
	"cut": (*model).cutLink, "silent cut": (*model).cutSilently, "restart": (*model).restartOwner,
	"replug": (*model).replugAdapter, "power cut": (*model).cutPower, "stop": (*model).restartConsumer,
}

func randomOutage(d dice) outageScene {
	s := outageScene{
		Program: oneOf(d, "listens", "listens", "answers", "polls", "commands"), SetsUp: d.oneIn(2), IsLong: !d.oneIn(3),
		Fault: oneOf(d, "cut", "cut", "silent cut", "restart", "replug", "power cut", "stop"), Hold: oneOf(d, 0, 0, time.Minute),
	}
	if s.Program != "polls" {
		s.Reports = oneOf(d, "", "badge %04d\n", "badge %04d\n", "$GPRMC,%04d\n")
	}
	if s.Program == "listens" && d.oneIn(4) {
		s.MaxStale = 3 * time.Second
	}

	s.Length = d.between(time.Second, s.hold()-5*time.Second)
	if s.IsLong {
		s.Length = d.between(s.hold()+detection+5*time.Second, session.Linger)
	}
	return s
}

func (s outageScene) hold() time.Duration { return cmp.Or(s.Hold, session.DefaultHold) }
func (s outageScene) isNetwork() bool     { return s.Fault != "restart" && !s.losesPower() }
func (s outageScene) losesPower() bool    { return s.Fault == "replug" || s.Fault == "power cut" }

// getsAll reports whether the program must get all that the device sends.
func (s outageScene) getsAll() bool {
	return s.isNetwork() && s.MaxStale == 0 && (!s.IsLong || s.Program == "listens")
}

// isHungUp reports whether a program that writes nothing in the fault must be hung up.
func (s outageScene) isHungUp() bool {
	hasSetUp := s.SetsUp || s.Program == "answers"
	mayHaveMissed := s.IsLong && !s.getsAll() && (s.Reports != "" || !s.isNetwork())
	return hasSetUp && (s.losesPower() || (mayHaveMissed && !strings.HasPrefix(s.Reports, "$GP")))
}

func TestModelOutage(t *testing.T) {
	forEachModel(t, 160, func(t *testing.T, d dice, kind string) {
		s := randomOutage(d)
		e := equipment{Think: 20 * ms, Ending: "line", RoundTrip: oneOf(d, 2*ms, 150*ms)}
		onModel(t, e, profile.Rule{Hold: s.Hold, MaxStale: s.MaxStale}, kind, func(t *testing.T, m *model) {
			s.play(m, d)
			if t.Failed() {
				t.Logf("%+v", s)
			}
		})
	})
}

func (s outageScene) play(m *model, d dice) {
	t := m.T
	if s.SetsUp {
		m.write([]byte("SET 1\n"))
	}
	begins := time.Now().Add(20 * time.Second)
	ends := begins.Add(s.Length + 25*time.Second)
	time.AfterFunc(time.Until(begins), func() { outageFaults[s.Fault](m, s.Length) })

	reports := s.sendReports(m, d, ends)
	var command event
	var read []event
	switch s.Program {
	case "polls":
		p := &modelPoller{model: m, timeout: time.Second, rest: time.Second, writeEvery: 9999, ignoredEvery: 9999}
		p.pollFor(time.Until(ends))
		if m.hungUp() == nil && !p.isInStep {
			t.Error("the poller still times out after the fault")
		}
	case "answers":
		time.AfterFunc(12*time.Second, func() { m.write([]byte("OPEN\n")) })
	case "commands":
		earliest := oneOf(d, 500*ms, max(500*ms, s.Length-s.hold()))
		command = event{begins.Add(d.between(earliest, s.Length)), []byte("UNLOCK 1\n")}
		time.AfterFunc(time.Until(command.at), func() { m.write(command.data) })
	}
	m.await(ends.Add(time.Second), func() bool {
		read = append(read, event{time.Now(), m.data})
		m.data = nil
		return false
	})

	if got := m.hungUp(); s.Program != "commands" && (got != nil) != s.isHungUp() {
		t.Errorf("the hang-up is %v, want one: %t", got, s.isHungUp())
	}
	s.checkArrivals(m, command, begins)
	s.checkReports(m, reports, read)
}

// sendReports makes the device send at uneven intervals until the given time, and returns that plan.
func (s outageScene) sendReports(m *model, d dice, until time.Time) (reports []event) {
	for at := time.Now().Add(time.Second); s.Reports != "" && at.Before(until); at = at.Add(d.between(100*ms, 9*time.Second)) {
		report := event{at, fmt.Appendf(nil, s.Reports, len(reports))}
		reports = append(reports, report)
		time.AfterFunc(time.Until(at), func() { m.say(report.data) })
	}
	return reports
}

// checkArrivals checks what the device has got. command is zero unless the program has sent one in the fault.
func (s outageScene) checkArrivals(m *model, command event, begins time.Time) {
	t, isHungUp := m.T, m.hungUp() != nil
	m.mu.Lock()
	defer m.mu.Unlock()

	at := slices.IndexFunc(m.heard, func(e event) bool { return bytes.Equal(e.data, command.data) })
	written := command.at.Sub(begins)
	isInTime := written > s.hold()+detection && s.Length-written < s.hold()-detection/2 && s.Fault != "stop" && s.MaxStale == 0
	switch {
	case command.data == nil:
	case at < 0 && isInTime && !s.SetsUp:
		t.Errorf("the command of second %v is lost, although the device was back within the hold time", written)
	case at >= 0 && s.SetsUp && s.IsLong && s.Fault == "power cut":
		t.Error("the command has reached a device that has lost its setup")
	case at < 0 && (!isHungUp || (s.isNetwork() && !s.IsLong)):
		t.Errorf("the command is lost, and the program is hung up: %t", isHungUp)
	case at >= 0 && m.heard[at].at.Sub(command.at) > s.hold()+session.UnackedDeadAfter+m.RoundTrip:
		t.Errorf("the command has arrived after %v, want at most the hold time", m.heard[at].at.Sub(command.at))
	}
}

func (s outageScene) checkReports(m *model, reports, read []event) {
	t, missing := m.T, 0
	for _, report := range reports {
		at := slices.IndexFunc(read, func(e event) bool { return bytes.Contains(e.data, report.data) })
		switch {
		case at < 0:
			missing++
		case s.Program != "listens" && s.Program != "commands" && read[at].at.Sub(report.at) > s.hold()+detection:
			t.Errorf("a program that writes has got %q after %v", report.data, read[at].at.Sub(report.at))
		case s.MaxStale > 0 && read[at].at.Sub(report.at) > s.MaxStale+detection:
			t.Errorf("%q has arrived after %v, in spite of max_stale", report.data, read[at].at.Sub(report.at))
		}
	}

	switch {
	case missing > 0 && s.getsAll():
		t.Errorf("%d of %d reports are missing, want none", missing, len(reports))
	case missing > 0 && m.gaps() == 0 && m.hungUp() == nil:
		t.Errorf("%d reports are missing without a gap or a hang-up", missing)
	case s.getsAll() && s.IsLong && len(reports) > 0 && m.oldestReplayed() < s.Length-10*time.Second:
		t.Errorf("the oldest byte is said to be %v old, want about %v", m.oldestReplayed(), s.Length)
	}
}

// oldestReplayed returns the age that an event states for the data of a long outage.
func (m *model) oldestReplayed() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, i := range m.reports {
		if strings.Contains(i.Text, "oldest byte") {
			return i.Lasted
		}
	}
	return 0
}

// After the hold time, any other program can take the device. The program of a radio stick is hung up then.
func TestModelDeviceIsFreeAfterHold(t *testing.T) {
	for seed := range seeds.Few(t, 12) {
		d := newDice(seed)
		kind, length := oneOf(d, "", "zwave", "zigbee"), d.between(session.DefaultHold+detection, session.Linger)
		onSite(t, profile.Rule{Busy: profile.BusyRefuse}, instrument, func(t *testing.T, s *site) {
			s.Kind = kind
			p := s.open("pty")
			time.Sleep(time.Minute)
			s.outage(length)
			time.Sleep(length)

			s.Set(func() { s.Down = false })
			other, err := s.Consumer(2, 0).Open(busName, client.PortOptions{})
			if err != nil {
				t.Fatalf("%q: a second program cannot open the device: %v", kind, err)
			}
			defer other.Close()
			if isRadio := kind != ""; p.isHungUp() != isRadio {
				t.Errorf("%q: hung up: %t, want %t", kind, p.isHungUp(), isRadio)
			}
		})
	}
}

// A door's program answers badges. It must get no old one, whichever process or open has seen it write.
func TestProgramThatWritesGetsNoOldBadge(t *testing.T) {
	unlock := func(p *program) *program {
		time.Sleep(time.Minute)
		p.write([]byte("OPEN\n"))
		time.Sleep(time.Second)
		return p
	}
	reopen := func(p *program) *program {
		p.use.Finish(time.Second, nil)
		return p.site.open("pty")
	}

	for name, test := range map[string]struct {
		before     func(p *program) *program
		isReplayed bool
	}{
		"it has reopened its port": {before: func(p *program) *program { return reopen(unlock(p)) }},
		"its agent has restarted": {before: func(p *program) *program {
			p = reopen(unlock(p))
			p.restartAgent(time.Second)
			return p
		}},
		"its agent has been upgraded": {before: func(p *program) *program { return unlock(p).upgradeAgent() }},
		"it first writes at the end of the outage": {before: func(p *program) *program {
			time.AfterFunc(55*time.Second, func() { p.write([]byte("OPEN\n")) })
			return p
		}},
		"it has only greeted the reader": {isReplayed: true, before: func(p *program) *program {
			p.write([]byte("HELLO\n"))
			return reopen(p)
		}},
		"it has reopened its port after an upgrade": {isReplayed: true, before: func(p *program) *program {
			p.write([]byte("HELLO\n"))
			return reopen(p.upgradeAgent())
		}},
		"its agent restarts in the outage": {isReplayed: true, before: func(p *program) *program {
			time.AfterFunc(10*time.Second, func() { p.restartAgent(time.Second) })
			return p
		}},
	} {
		onSite(t, profile.Rule{}, instrument, func(t *testing.T, s *site) {
			p := test.before(s.open("pty"))
			time.Sleep(5 * time.Second)
			s.outage(time.Minute)
			time.Sleep(time.Second)
			s.say("badge\n")
			if got := p.read(999, 2*time.Minute); bytes.Contains(got, []byte("badge")) != test.isReplayed {
				t.Errorf("%s: the program read %q, want the badge: %t", name, got, test.isReplayed)
			}
		})
	}
}
