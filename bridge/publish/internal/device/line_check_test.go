package device_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/problem"
)

// drivenPort is a port whose driver changes the line settings that it is given.
type drivenPort struct {
	*bridgetest.Port
	driver func(line.Settings) line.Settings
}

func (p drivenPort) Line() line.Settings { return p.driver(p.Port.Line()) }

// drivenPorts simulates a host with a single port that uses the given driver.
func drivenPorts(found profile.Candidate, driver func(line.Settings) line.Settings) publish.Ports {
	return publish.Ports{
		Discover: func() ([]profile.Candidate, error) { return []profile.Candidate{found}, nil },
		Open: func(spec publish.PortSpec) (publish.Port, error) {
			port := bridgetest.NewPort()
			port.Opened(spec)
			return drivenPort{port, driver}, nil
		},
	}
}

// miniUART is the driver of a Raspberry Pi's mini UART.
func miniUART(s line.Settings) line.Settings {
	return line.Settings{Baud: s.Baud, DataBits: max(s.DataBits, 7), Flow: s.Flow}
}

func reporting(text string) func(line.Settings) line.Settings {
	s, _ := line.Parse(text) // zero for an empty text
	return func(line.Settings) line.Settings { return s }
}

func TestPortLacksSettingsOfRule(t *testing.T) {
	modem := bridgetest.Pinned
	modem.Driver = "option1"
	for name, row := range map[string]struct {
		port    profile.Candidate
		driver  func(line.Settings) line.Settings
		rule    string
		program string // the settings of the session
		want    string // suffix of the problem's cause, or empty if none is expected
	}{
		"parity":                    {bridgetest.Pinned, miniUART, "9600e81", "", "9600n81 instead of 9600e81, because the driver does not support the rule's parity"},
		"data bits and stop bits":   {bridgetest.Pinned, miniUART, "9600n62", "", "the rule's data bits and stop bits"},
		"baud rate":                 {bridgetest.Pinned, reporting("2000000n81"), "3000000n81", "", "the rule's baud rate"},
		"program repeats the rule":  {bridgetest.Pinned, miniUART, "9600e81", "9600e81", "the rule's parity"},
		"program sets a baud rate":  {bridgetest.Pinned, miniUART, "9600e81", "19200e81", "19200n81 instead of 19200e81, because the driver does not support the rule's parity"},
		"program turns parity off":  {bridgetest.Pinned, miniUART, "9600e81", "9600n81", ""},
		"program's own parity":      {bridgetest.Pinned, miniUART, "9600n81", "9600e81", ""},
		"CP2102N rounds":            {bridgetest.Pinned, reporting("115384n81"), "115200n81", "", ""},
		"CP2102 takes a table rate": {bridgetest.Pinned, reporting("76800n81"), "74880n81", "", ""},
		"no flow control":           {bridgetest.Pinned, reporting("115200n81"), "115200n81/rtscts", "", ""},
		"driver reports nothing":    {bridgetest.Pinned, reporting(""), "9600e81", "", ""},
		"cellular modem":            {modem, reporting("9600n81"), "115200n81", "", ""},
		"no modem lines":            {bridgetest.Zwave, miniUART, "9600e81", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				policy := func(text string) profile.Policy {
					settings, err := line.Parse(text)
					if err != nil {
						t.Fatal(err)
					}
					return profile.Policy{Rules: []profile.Rule{{Match: profile.Match{VID: row.port.Hardware.VID}, Name: "meter", Line: settings}}}
				}

				f := bridgetest.NewFixture(t, publish.Config{})
				defer f.Close()
				f.Publisher = publish.New(publish.Config{Policy: policy(row.rule), Ports: drivenPorts(row.port, row.driver)})
				f.Running.Go(func() { _ = f.Publisher.Run(f.Ctx) })

				wantCause := func(when, want string) {
					t.Helper()
					time.Sleep(time.Second)
					all := f.Publisher.Diagnose()
					isReported := len(all) == 1 && all[0].Code == problem.DeviceSettings && strings.HasSuffix(all[0].Cause, want)
					if want == "" && len(all) > 0 {
						t.Errorf("%s: problems = %q, want none", when, all)
					}
					if want != "" && !isReported {
						t.Errorf("%s: problems = %q, want one DeviceSettings problem ending in %q", when, all, want)
					}
				}

				wantCause("before the first open", "")
				peer := f.DialOwner(session.Open{Device: "meter", Line: row.program})
				wantCause("during a session", row.want)

				if row.want != "" && !t.Failed() {
					_, advice, _ := strings.Cut(f.Publisher.Diagnose()[0].Next, "works with ")
					advised, _, _ := strings.Cut(advice, ",")
					peer.Control(session.Control{Kind: session.KindLine, Line: advised})
					wantCause("while a program sets what the port has", "")
					peer.Close()
					time.Sleep(time.Second)
					f.Publisher.Update(policy(advised))
					defer f.DialOwner(session.Open{Device: "meter"}).Close()
					wantCause("after following the advice", "")
				}
			})
		})
	}
}

// A program on a PTY cannot choose parity, so its baud rate must not count as an override of the rule's parity.
func TestPTYDoesNotHideMissingParity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		settings, err := line.Parse("9600e81")
		if err != nil {
			t.Fatal(err)
		}
		rule := profile.Rule{Match: profile.Match{VID: bridgetest.Pinned.Hardware.VID}, Name: "meter", Line: settings}
		f := bridgetest.NewFixture(t, publish.Config{})
		defer f.Close()
		f.Publisher = publish.New(publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}, Ports: drivenPorts(bridgetest.Pinned, miniUART)})
		f.Running.Go(func() { _ = f.Publisher.Run(f.Ctx) })
		time.Sleep(time.Second)

		peer := f.DialOwner(session.Open{Device: "meter", Frameless: true})
		defer peer.Close()
		for _, text := range []string{"9600n81", "19200n81"} {
			peer.Control(session.Control{Kind: session.KindLine, Line: text})
			time.Sleep(time.Second)
			if all := f.Publisher.Diagnose(); len(all) != 1 || all[0].Code != problem.DeviceSettings {
				t.Errorf("after %s, the problems are %q, want the missing parity", text, all)
			}
		}
	})
}
