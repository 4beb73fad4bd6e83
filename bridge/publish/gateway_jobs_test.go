package publish_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

var printerRule = profile.Rule{Hold: 10 * time.Minute, Kind: "printer"}

// useOldKernel makes the gateway's next connections behave as before Linux 6.15, and reconnects.
func (g *wifiGateway) useOldKernel() {
	g.UseOldKernel()
	if _, err := g.Publisher.Replug("printer"); err != nil {
		g.T.Fatal(err)
	}
	time.Sleep(3 * time.Second)
}

func (g *wifiGateway) script() *bridgetest.Peer { return g.DialOwner(session.Open{Device: "printer"}) }

// exit reports that a program has closed its port, while its session still delivers bytes.
func exit(program *bridgetest.Peer) { program.Control(session.Control{Kind: session.KindDone}) }

func TestBytesForAKeptGatewayWaitInTheirSession(t *testing.T) {
	for name, end := range map[string]func(*wifiGateway){"a power cut": (*wifiGateway).Reboot, "a network outage": func(*wifiGateway) {}} {
		withWiFiGateway(t, name, longHold, func(t *testing.T, g *wifiGateway) {
			app := g.open(client.PortOptions{})
			g.write(app, "on,")
			g.cut()
			g.at(25)
			g.write(app, "off")

			g.at(60)
			end(g)
			g.wantReceived("on,off")
			if lost := app.Losses().ToDevice; lost != 0 {
				t.Errorf("%d bytes count as lost, want none", lost)
			}
		})
	}

	withWiFiGateway(t, "a refused program does not make them stuck", printerRule, func(_ *testing.T, g *wifiGateway) {
		script := g.script()
		g.cut()
		g.at(25)
		script.Write([]byte("receipt"))
		script.Control(session.Control{Kind: session.KindDone, Bits: session.DoneOthersWait})
		g.at(100)
		g.wantReceived("receipt")
	})
}

func TestExitedJobForAPrinterBehindAGateway(t *testing.T) {
	for name, test := range map[string]struct {
		writeAt, backAt time.Duration // in seconds
		losesPower      bool
		want            string
	}{
		"a network outage":                   {writeAt: 3, backAt: 100, want: "heat"},
		"late in a network outage":           {writeAt: 25, backAt: 100, want: "heat"},
		"a power cut":                        {writeAt: 3, backAt: 100, losesPower: true},
		"late in a power cut":                {writeAt: 25, backAt: 100, losesPower: true},
		"16 s before the end of a power cut": {writeAt: 84, backAt: 100, losesPower: true},
		"14 s before the end of a power cut": {writeAt: 86, backAt: 100, losesPower: true, want: "heat"},
	} {
		withWiFiGateway(t, name, printerRule, func(_ *testing.T, g *wifiGateway) {
			script := g.script()
			g.cut()
			g.at(test.writeAt)
			script.Write([]byte("heat"))
			exit(script)

			if g.at(test.backAt); test.losesPower {
				g.Reboot()
			}
			g.wantReceived(test.want)
		})
	}
}

func TestGatewayGetsNoEndOfAJobWithoutItsMiddle(t *testing.T) {
	withWiFiGateway(t, "a power cut", longHold, func(_ *testing.T, g *wifiGateway) {
		script := g.script()
		script.Write([]byte("start,"))
		g.cut()
		script.Write([]byte("middle,"))
		g.at(25)
		script.Write([]byte("end"))
		exit(script)

		g.at(30)
		g.Reboot()
		g.wantReceived("start,")
	})
}

func TestSilentGatewayOnAnOldKernel(t *testing.T) {
	withWiFiGateway(t, "unacknowledged bytes end the connection", longHold, func(_ *testing.T, g *wifiGateway) {
		g.useOldKernel()
		app := g.open(client.PortOptions{})
		g.cut()
		g.write(app, "poll")
		g.wantEnd(20)
	})

	for name, test := range map[string]struct {
		rule    profile.Rule
		writeAt time.Duration
	}{"a printer keeps it": {printerRule, 0}, "an idle connection is kept": {longHold, 25}} {
		withWiFiGateway(t, name, test.rule, func(t *testing.T, g *wifiGateway) {
			g.useOldKernel()
			app := g.open(client.PortOptions{})
			g.cut()
			g.at(test.writeAt)
			g.write(app, "G1")

			g.at(100)
			if g.wantReceived("G1"); g.Connections() != 1 {
				t.Errorf("got %d connections, want one", g.Connections())
			}
		})
	}
}

func TestUnusedGatewayGetsItsLastCommand(t *testing.T) {
	for name, test := range map[string]struct {
		seconds time.Duration
		want    string
	}{"a drop of 9 s": {9, "off"}, "a drop of 19 s": {19, "off"}, "a drop of 22 s": {22, ""}} {
		withWiFiGateway(t, name, profile.Rule{CloseUnused: true}, func(t *testing.T, g *wifiGateway) {
			app := g.open(client.PortOptions{})
			g.cut()
			g.write(app, "off")
			_ = app.Close()

			g.at(test.seconds)
			if g.wantReceived(test.want); g.FirstClosedAt().IsZero() {
				t.Error("the connection is still open")
			}
		})
	}
}

func TestPresenceOfAGateway(t *testing.T) {
	for name, test := range map[string]struct {
		happens   func(*wifiGateway)
		hasStayed bool
	}{
		"nothing":          {func(*wifiGateway) {}, true},
		"a network outage": {func(g *wifiGateway) { g.cut(); g.at(60) }, true},
		"its idle timeout": {(*wifiGateway).CloseConnections, true},
		"a power cut":      {func(g *wifiGateway) { g.cut(); g.at(60); g.Reboot() }, false},
		"a quick reboot":   {(*wifiGateway).Reboot, false},
	} {
		withWiFiGateway(t, name, printerRule, func(t *testing.T, g *wifiGateway) {
			time.Sleep(time.Hour)
			test.happens(g)
			g.mend()

			present := time.Duration(g.script().Accept.PresentMillis) * time.Millisecond
			if (present > time.Hour) != test.hasStayed {
				t.Errorf("the printer has been present for %v, want more than an hour: %v", present, test.hasStayed)
			}
		})
	}
}
