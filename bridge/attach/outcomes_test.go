package attach_test

import (
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
)

// fault is a row of the manual's table. play calls meanwhile during the fault.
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

// program is a column of the manual's table.
type program struct {
	staysOpen, opensBefore bool
	rules                  []profile.Rule
}

var programs = map[string]program{
	"open, default `hold`":   {true, true, []profile.Rule{defaultRule}},
	"open, long `hold`":      {true, true, []profile.Rule{longHoldRule, printerRule}},
	"exited, default `hold`": {false, false, []profile.Rule{defaultRule}},
	"exited, long `hold`":    {false, false, []profile.Rule{longHoldRule}},
	"exited, printer":        {false, false, []profile.Rule{printerRule}},
}

// outcome lets a program write one command during a fault, and describes the result in the manual's words.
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
		return "arrives"
	case got == command && status.Lost == 0:
		return "arrives, hung up"
	case isLost && isHungUp:
		return "hung up"
	case isLost && s.hasCountedLoss():
		return "lost"
	case isLost:
		return "lost without a gap"
	}
	return "late, repeated or wrongly counted"
}

// hasCountedLoss reports whether the program's host or the device's host has counted a gap.
func (s *site) hasCountedLoss() bool {
	return s.status().Lost > 0 || s.bridge.Publisher.Totals()["lab"].Lost > 0
}

// manualTable returns the rows of the table in the manual's section about exited programs, including its header.
func manualTable(t *testing.T) (rows [][]string) {
	page, err := os.ReadFile("../../docs/outages.md")
	if err != nil {
		t.Fatal(err)
	}

	_, table, _ := strings.Cut(string(page), "\n| fault |")
	table, _, _ = strings.Cut("| fault |"+table, "\n\n")
	for line := range strings.Lines(table) {
		if !strings.HasPrefix(line, "|-") {
			rows = append(rows, strings.Split(strings.Trim(line, "| \n"), " | "))
		}
	}
	if len(rows) != len(faults)+1 || len(rows[0]) != len(programs)+1 {
		t.Fatalf("the manual's table is %q, want %d faults and %d programs", rows, len(faults), len(programs))
	}
	return rows
}

// TestTableOfOutcomes plays each cell of the table in docs/outages.md. An asterisk marks a command that arrives if its
// program had opened the port before the fault.
func TestTableOfOutcomes(t *testing.T) {
	rows := manualTable(t)
	for _, row := range rows[1:] {
		for i, cell := range row[1:] {
			f, isFault := faults[row[0]]
			p, isProgram := programs[rows[0][i+1]]
			if !isFault || !isProgram {
				t.Fatalf("the test does not know %q or %q", row[0], rows[0][i+1])
			}

			t.Run(row[0]+"/"+rows[0][i+1], func(t *testing.T) {
				want, hasAsterisk := strings.CutSuffix(cell, `\*`)
				wantOutcome(t, f, p, want)
				if hasAsterisk {
					want = "arrives"
				}
				if !p.opensBefore {
					p.opensBefore = true
					wantOutcome(t, f, p, want)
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
