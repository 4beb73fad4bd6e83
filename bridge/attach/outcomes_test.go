package attach_test

import (
	"net"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
)

// fault is a row of outcomes. play calls meanwhile during the fault.
type fault struct {
	isLocal, hasGateway bool // the devices to which it applies
	writeAt             time.Duration
	play                func(s *site, meanwhile func())
}

const (
	faultLength = 100 * time.Second
	early, late = 3 * time.Second, 25 * time.Second
)

var faults = map[string]fault{
	"the network is down":                                 {true, true, early, networkIsDown},
	"the device's host is shut down":                      {true, true, early, hostIsShutDown},
	"the device's host loses power":                       {true, true, early, hostLosesPower},
	"the device is off or unplugged":                      {true, false, early, deviceIsOff},
	"another program has the device, with `busy: refuse`": {true, true, early, deviceIsBusy},
	"a gateway is unreachable, first 20 s":                {false, true, early, gatewayIsUnreachable},
	"a gateway is unreachable, later":                     {false, true, late, gatewayIsUnreachable},
	"a gateway has lost power, first 20 s":                {false, true, early, gatewayLosesPower},
	"a gateway has lost power, later":                     {false, true, late, gatewayLosesPower},
}

// program is a column of outcomes. A long hold time is 10 minutes, as for a printer.
type program struct {
	name                   string
	staysOpen, opensBefore bool
	rules                  []profile.Rule
}

var programs = [...]program{
	{"open, default `hold`", true, true, []profile.Rule{defaultRule}},
	{"open, long `hold`", true, true, []profile.Rule{longHoldRule, printerRule}},
	{"exited, default `hold`", false, false, []profile.Rule{defaultRule}},
	{"exited, long `hold`", false, false, []profile.Rule{longHoldRule}},
	{"exited, printer", false, false, []profile.Rule{printerRule}},
}

// outcome lets a program write one command during a fault, and describes the result.
func (s *site) outcome(f fault, p program) string {
	const command = "heat"
	var conn net.Conn
	if p.opensBefore {
		conn = s.connectForLong()
	}
	f.play(s, func() {
		time.Sleep(f.writeAt)
		if conn == nil {
			conn = s.connect()
		}
		_, _ = conn.Write([]byte(command)) // fails if the program is already hung up
		if !p.staysOpen {
			_ = conn.Close()
		}
		time.Sleep(faultLength - f.writeAt)
	})
	defer conn.Close()

	time.Sleep(10 * time.Second)
	got := s.received()
	time.Sleep(30 * time.Second)
	status, isHungUp := s.status(), p.staysOpen && isHungUp(conn)
	switch isLost := s.received() == "" && got == ""; {
	case got == command && status.Lost == 0 && !isHungUp:
		return arrives
	case got == command && status.Lost == 0:
		return "arrives, hung up"
	case isLost && isHungUp:
		return hungUp
	case isLost && s.hasCountedLoss():
		return lost
	case isLost:
		return "lost without a gap"
	}
	return "late, repeated or wrongly counted"
}

// hasCountedLoss reports whether the program's host or the device's host has counted a gap.
func (s *site) hasCountedLoss() bool {
	return s.status().Lost > 0 || s.bridge.Publisher.Totals()["lab"].Lost > 0
}

// What can happen to a command.
const (
	arrives   = "arrives" // once, within 10 s of the fault's end
	lost      = "lost"    // and counted as a gap
	hungUp    = "hung up" // lost, and its program is told
	lostIfNew = "lost, unless its program had the device before the fault"
)

// outcomes says what happens to one command that is written during a fault, without max_stale. It has a column for
// each of the programs. docs/outages.md and docs/printers.md summarise it.
var outcomes = map[string][len(programs)]string{
	"the network is down":                                 {hungUp, arrives, lost, lostIfNew, arrives},
	"the device's host is shut down":                      {hungUp, arrives, lost, lostIfNew, lost},
	"the device's host loses power":                       {hungUp, hungUp, lost, lost, lost},
	"another program has the device, with `busy: refuse`": {hungUp, arrives, lost, lostIfNew, lostIfNew},
	"the device is off or unplugged":                      {hungUp, arrives, lost, lostIfNew, lost},
	"a gateway is unreachable, first 20 s":                {hungUp, arrives, lost, lost, arrives},
	"a gateway is unreachable, later":                     {hungUp, arrives, lost, lostIfNew, arrives},
	"a gateway has lost power, first 20 s":                {hungUp, hungUp, lost, lost, lost},
	"a gateway has lost power, later":                     {hungUp, arrives, lost, lostIfNew, lost},
}

// TestTableOfOutcomes plays each cell of outcomes. A program that exits is played twice: once it opens its port
// during the fault, and once before.
func TestTableOfOutcomes(t *testing.T) {
	if len(outcomes) != len(faults) {
		t.Fatalf("the table has %d rows, want one for each of the %d faults", len(outcomes), len(faults))
	}
	for name, f := range faults {
		for i, p := range programs {
			t.Run(name+"/"+p.name, func(t *testing.T) {
				want, wantIfEarlier := outcomes[name][i], outcomes[name][i]
				if want == lostIfNew {
					want, wantIfEarlier = lost, arrives
				}

				wantOutcome(t, f, p, want)
				if !p.opensBefore {
					p.opensBefore = true
					wantOutcome(t, f, p, wantIfEarlier)
				}
			})
		}
	}
}

func wantOutcome(t *testing.T, f fault, p program, want string) {
	for hasGateway, applies := range map[bool]bool{false: f.isLocal, true: f.hasGateway} {
		for _, rule := range p.rules {
			if !applies {
				continue
			}
			onSite(t, rule, hasGateway, anyTCPPort, func(t *testing.T, s *site) {
				if got := s.outcome(f, p); got != want {
					t.Errorf("kind %q, gateway: %v, opened before: %v: got %q, want %q", rule.Kind, hasGateway, p.opensBefore, got, want)
				}
			})
		}
	}
}
