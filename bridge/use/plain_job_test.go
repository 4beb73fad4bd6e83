package use_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// cutIn lets a program on another host take the device for a moment.
func (s *site) cutIn() {
	other := s.OpenRaw(s.Consumer(2, 0), busName, session.TakeNormal)
	_, _ = other.Write([]byte("foreign\n"))
	time.Sleep(100 * time.Millisecond)
	_ = other.Close()
}

// sendLines sends numbered lines, and rests after each.
func (p *program) sendLines(format string, n int, rest time.Duration) {
	for range n {
		p.polls++
		p.write(fmt.Appendf(nil, format, p.polls))
		time.Sleep(rest)
		p.read(1000, 0)
	}
}

func TestInterruptedJobIsHungUp(t *testing.T) {
	for name, c := range map[string]struct {
		format string
		think  time.Duration // of the device, for the tenth line
		pause  time.Duration
	}{
		"it waits for each ok":     {"G1 X%d\n", 2 * time.Second, 30 * time.Second},
		"it sends at its own pace": {"PD%d\n", 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, profile.Rule{}, instrument, func(t *testing.T, s *site) {
				p := s.open("pty")
				p.sendLines(c.format, 9, 200*time.Millisecond)
				s.setThink(c.think)
				p.sendLines(c.format, 1, 200*time.Millisecond)
				s.cutIn()
				time.Sleep(c.pause)
				p.sendLines(c.format, 10, 200*time.Millisecond)
				time.Sleep(10 * time.Second)
				if lines := s.count(nil); !p.isHungUp() || lines != 11 {
					t.Errorf("hung up: %t, and the device got %d lines; want true, and none after the foreign 11th", p.isHungUp(), lines)
				}
			})
		})
	}
}

func TestOthersReturnAfterATakeover(t *testing.T) {
	polls := func(with protocol) func(*program) {
		return func(p *program) { p.pollFor(20*time.Second, with, timeout, rest) }
	}
	for name, c := range map[string]struct {
		rule profile.Rule
		work func(*program)
	}{
		"a listener":     {work: func(*program) {}},
		"a SCPI poller":  {work: polls(scpiQueries)},
		"another poller": {work: polls(upsQueries)},
		"a clock":        {work: func(p *program) { p.sendLines("G%d\n", 10, time.Second) }},
		"a poller that gets only ok": {work: func(p *program) {
			for range 20 {
				p.polls = 0
				p.sendLines("G%d\n", 5, 100*time.Millisecond)
			}
		}},
		"a finished job":             {work: func(p *program) { p.sendLines("G%d\n", 10, 100*time.Millisecond); time.Sleep(2 * time.Second) }},
		"a single command":           {work: func(p *program) { p.sendLines("G%d\n", 1, 3*time.Second) }},
		"a till between its jobs":    {work: func(p *program) { p.sendLines("item %d\n", 10, 0); time.Sleep(2 * time.Second) }},
		"a rotator that may lose it": {rule: profile.Rule{MaxStale: time.Second}, work: func(p *program) { p.sendLines("G%d\n", 10, 100*time.Millisecond) }},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, c.rule, instrument, func(t *testing.T, s *site) {
				p := s.open("pty")
				c.work(p)
				s.cutIn()
				c.work(p)
				time.Sleep(time.Minute)
				if state := p.use.Status().State; p.isHungUp() || state != use.Connected {
					t.Errorf("hung up: %t, state %v; want false and connected", p.isHungUp(), state)
				}
			})
		})
	}
}

// Both tills keep their ports open. Each receipt is five lines, and begins while the other till may be printing.
func TestOpenTillsTakeTurns(t *testing.T) {
	onSite(t, profile.Rule{Name: busName, Kind: "printer", Hold: 10 * time.Minute}, instrument, func(t *testing.T, s *site) {
		tills := []*program{s.open("pty")}
		time.Sleep(time.Minute)
		s.memory = use.NewMemory(session.TakeNormal)
		tills = append(tills, s.open("pty"))
		time.Sleep(time.Minute)

		receipts := make([]string, 8)
		for i := range receipts {
			for n := range 5 {
				line := fmt.Sprintf("receipt %d line %d\n", i, n)
				receipts[i] += line
				tills[i%2].write([]byte(line))
				time.Sleep(50 * time.Millisecond)
			}
			time.Sleep(time.Duration(3+i%2*27) * time.Second)
		}

		s.mu.Lock()
		printed := string(slices.Concat(s.heard...))
		s.mu.Unlock()
		for _, receipt := range receipts {
			if n := strings.Count(printed, receipt); n != 1 {
				t.Errorf("%q was printed in one piece %d times, want once", receipt, n)
			}
		}
		if tills[0].isHungUp() || tills[1].isHungUp() {
			t.Error("a till was hung up, want both to keep their ports")
		}
	})
}
