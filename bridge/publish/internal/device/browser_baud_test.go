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
)

// TestBrowserBaudRate checks that a baud rate set by a browser tab is reverted when its session ends. A logger
// shares the device at 115200 baud.
func TestBrowserBaudRate(t *testing.T) {
	for script, want := range map[string]string{
		"tab 9600":                                    "9600n81",
		"tab 9600, tab 4800, tab leaves":              "115200n81",
		"tab 9600, tab 9600, tab leaves":              "115200n81",
		"program 57600, tab 9600, tab leaves":         "57600n81",
		"program 57600, tab leaves":                   "57600n81",
		"tab 9600, program 57600, tab leaves":         "57600n81",
		"tab 9600, program 9600, tab leaves":          "9600n81",
		"tab 9600, newcomer 9600, tab leaves":         "9600n81",
		"tab 9600, rule 19200, tab leaves":            "19200n81",
		"tab 9600, tab2 4800, tab leaves":             "4800n81",
		"tab 9600, tab2 4800, tab2 leaves":            "9600n81",
		"tab 9600, tab2 300, tab leaves, tab2 leaves": "115200n81",
		"program 9600, program leaves":                "9600n81",
	} {
		t.Run(script, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rule := profile.Rule{Match: profile.Match{VID: "0658"}, Busy: profile.BusyShare}
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)
				defer f.Close()
				open := func(id byte, kind, settings string) *bridgetest.Peer {
					return f.DialOwner(session.Open{Device: "garage-zwave", ID: session.ID{id}, Kind: kind, Line: settings})
				}
				logger := open(1, "tcp", "")
				peers := map[string]*bridgetest.Peer{"program": open(2, "console", ""), "tab": open(3, "browser", ""), "tab2": open(4, "browser", "")}

				for step := range strings.SplitSeq(script, ", ") {
					switch who, what, _ := strings.Cut(step, " "); {
					case what == "leaves":
						peers[who].Close()
					case who == "newcomer":
						open(5, "port", what+"n81")
					case who == "rule":
						rule.Line, _ = line.Parse(what + "n81")
						f.Update(profile.Policy{Rules: []profile.Rule{rule}})
					default:
						peers[who].Control(session.Control{Kind: session.KindLine, Line: what + "n81"})
					}
					time.Sleep(300 * time.Millisecond)
				}

				if have := f.Device("garage-zwave").Line; have != want {
					t.Errorf("the device has %s, want %s", have, want)
				}
				if told := logger.Told(session.KindFailed); len(told) == 0 || told[len(told)-1].Line != want {
					t.Errorf("the logger was told %+v, want %s last", told, want)
				}
			})
		})
	}
}

// TestBrowserBaudRateDrains checks that a closed tab's queued bytes are sent before its baud rate is reverted.
func TestBrowserBaudRateDrains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		tab, port := f.DialOwner(session.Open{Device: "garage-zwave", Kind: "browser"}), f.Port(bridgetest.Zwave.Path)
		port.Pace()
		tab.Control(session.Control{Kind: session.KindLine, Line: "300n81"})
		tab.Write(make([]byte, 300))
		synctest.Wait()
		tab.Close()

		for range 10 {
			time.Sleep(time.Second)
			if have := port.Line(); have.Baud != 300 {
				t.Fatalf("queued bytes are sent at %v, want 300 baud", have)
			}
			_, _ = port.ToDevice.Read(make([]byte, 30))
		}

		time.Sleep(time.Second)
		if have := port.Line(); have.Baud != 115200 {
			t.Errorf("line after draining = %v, want 115200 baud", have)
		}
	})
}

// TestBrowserBaudRateAfterOutage checks that a disconnected tab's baud rate is reverted within the default hold
// time, even if the rule sets a longer one.
func TestBrowserBaudRateAfterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rule := profile.Rule{Match: profile.Match{VID: "0658"}, Busy: profile.BusyShare, Hold: 10 * time.Minute}
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)
		defer f.Close()
		f.DialOwner(session.Open{Device: "garage-zwave", ID: session.ID{1}, Kind: "tcp"})
		tab := f.DialOwner(session.Open{Device: "garage-zwave", ID: session.ID{2}, Kind: "browser"})
		tab.Control(session.Control{Kind: session.KindLine, Line: "9600n81"})
		time.Sleep(time.Second)
		port := f.Port(bridgetest.Zwave.Path)
		before := port.Line()
		f.Cut()
		time.Sleep(session.DefaultHold + time.Second)
		if after := port.Line(); before.Baud != 9600 || after.Baud != 115200 {
			t.Errorf("the port went from %v to %v, want from 9600 to 115200 baud", before, after)
		}
	})
}
