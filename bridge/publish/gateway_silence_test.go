package publish_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

// wifiGateway is an owner with one gateway, on a network that can fail.
type wifiGateway struct {
	*bridgetest.Fixture
	bridgetest.Gateway
	rule profile.Rule
}

func withWiFiGateway(t *testing.T, name string, rule profile.Rule, test func(*testing.T, *wifiGateway)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			rule.Match.Path, rule.Name = "tcp://esp:23", "printer"
			g := &wifiGateway{rule: rule}
			g.Fixture = bridgetest.NewFixture(t, g.config())
			defer g.Close()
			time.Sleep(3 * time.Second)
			test(t, g)
		})
	})
}

func (g *wifiGateway) config() publish.Config {
	return publish.Config{Ports: publish.Ports{Dial: g.Dial}, Policy: profile.Policy{Rules: []profile.Rule{g.rule}}}
}

func (g *wifiGateway) cut() {
	time.Sleep(time.Second)
	g.Fail()
}

// at waits until the outage has lasted for the given number of seconds.
func (g *wifiGateway) at(seconds time.Duration) {
	time.Sleep(time.Until(g.FailedAt().Add(seconds * time.Second)))
	synctest.Wait()
}

// mend ends the outage, and returns all that the device has received a little later.
func (g *wifiGateway) mend() string {
	g.Recover()
	time.Sleep(10 * time.Second)
	return g.Received()
}

// wantEnd checks that the first connection has ended within a second after the given time into the outage.
func (g *wifiGateway) wantEnd(seconds time.Duration) {
	g.T.Helper()
	g.at(seconds + 1)
	if closedAt := g.FirstClosedAt(); closedAt.IsZero() {
		g.T.Errorf("the connection is still open, want it closed after %d s", seconds)
	} else if lasted := closedAt.Sub(g.FailedAt()); lasted < seconds*time.Second {
		g.T.Errorf("the connection was closed after %v, want %d s", lasted, seconds)
	}
}

func (g *wifiGateway) wantReceived(want string) {
	g.T.Helper()
	if got := g.mend(); got != want {
		g.T.Errorf("the device has received %q, want %q", got, want)
	}
}

func (g *wifiGateway) open(o client.PortOptions) *client.Port {
	g.T.Helper()
	port, err := g.Consumer(1, time.Minute).Open("printer", o)
	if err != nil {
		g.T.Fatal(err)
	}
	return port
}

func (g *wifiGateway) write(to *client.Port, text string) {
	g.T.Helper()
	if _, err := to.Write([]byte(text)); err != nil {
		g.T.Fatal(err)
	}
}

func (g *wifiGateway) problems() string { return strings.Join(g.Publisher.Problems(), "\n") }

var (
	longHold   = profile.Rule{Hold: 10 * time.Minute}
	longShared = profile.Rule{Hold: 10 * time.Minute, Busy: profile.BusyShare}
)

func TestSilentGatewayIsKeptForItsProgram(t *testing.T) {
	withWiFiGateway(t, "a print", longHold, func(t *testing.T, g *wifiGateway) {
		app := g.open(client.PortOptions{})
		g.cut()
		g.write(app, "G1")
		if g.at(3); !strings.Contains(g.problems(), "not acknowledging data") {
			t.Errorf("problems after 3 s = %q, want unacknowledged data", g.problems())
		}

		g.at(119)
		g.wantReceived("G1")
		if g.Connections() != 1 || app.Losses().Gaps != 0 {
			t.Errorf("got %d connections and the losses %+v, want one connection and no gap", g.Connections(), app.Losses())
		}
		if d := g.Device("printer"); d.State != registry.StateInUse || g.problems() != "" {
			t.Errorf("afterwards, the device is %v with the problems %q, want in use and none", d.State, g.problems())
		}
	})

	withWiFiGateway(t, "an idle logger", longHold, func(t *testing.T, g *wifiGateway) {
		g.open(client.PortOptions{ReadOnly: true})
		g.cut()
		if g.at(19); g.problems() != "" {
			t.Errorf("problems after 19 s = %q, want none", g.problems())
		}
		if g.at(21); !strings.Contains(g.problems(), "not responding") || g.Device("printer").State != registry.StateAway {
			t.Errorf("after 21 s, the device is %v with the problems %q, want away and not responding", g.Device("printer").State, g.problems())
		}

		g.at(100)
		if g.mend(); g.Connections() != 1 || g.problems() != "" {
			t.Errorf("got %d connections and the problems %q, want one and none", g.Connections(), g.problems())
		}
	})

	withWiFiGateway(t, "another program left before the outage", longShared, func(_ *testing.T, g *wifiGateway) {
		app, script := g.open(client.PortOptions{}), g.open(client.PortOptions{})
		g.write(script, "M104 ")
		_ = script.Close()
		g.cut()
		g.write(app, "G1")
		g.at(60)
		g.wantReceived("M104 G1")
	})

	withWiFiGateway(t, "a new program cannot take it", longHold, func(t *testing.T, g *wifiGateway) {
		app := g.open(client.PortOptions{})
		g.cut()
		g.write(app, "G1")
		g.at(25)
		if _, err := g.Consumer(2, time.Minute).Open("printer", client.PortOptions{Take: client.TakeForce}); !errors.Is(err, client.Away) {
			t.Errorf("an open after 25 s returned %v, want Away", err)
		}
		g.Cut() // the first program must still be able to resume its session
		g.at(60)
		g.write(app, " G2")
		g.wantReceived("G1 G2")
	})
}

func TestSilentGatewayIsReset(t *testing.T) {
	for name, test := range map[string]struct{ hold, seconds time.Duration }{
		"the default hold": {0, 20}, "a hold of 1 minute": {time.Minute, 60}, "a long hold": {time.Hour, 120},
	} {
		withWiFiGateway(t, name, profile.Rule{Hold: test.hold}, func(_ *testing.T, g *wifiGateway) {
			app := g.open(client.PortOptions{})
			g.cut()
			g.write(app, "G1")
			g.wantEnd(test.seconds)
			g.wantReceived("")
		})
	}

	for name, play := range map[string]func(*wifiGateway){
		"no program": func(g *wifiGateway) { g.cut() },
		"a monitor": func(g *wifiGateway) {
			g.DialOwner(session.Open{Device: "printer", Kind: capture.SessionKind, ReadOnly: true})
			g.cut()
		},
		"a program that came later": func(g *wifiGateway) {
			g.cut()
			g.at(10)
			g.write(g.open(client.PortOptions{}), "G1")
		},
		"a script has exited": func(g *wifiGateway) {
			script := g.open(client.PortOptions{})
			g.cut()
			g.write(script, "M104")
			_ = script.Close()
		},
		"a script has exited beside a program": func(g *wifiGateway) {
			g.open(client.PortOptions{})
			script := g.open(client.PortOptions{})
			g.cut()
			g.write(script, "M104")
			_ = script.Close()
		},
		"a client has closed its sending side": func(g *wifiGateway) {
			script := g.DialOwner(session.Open{Device: "printer"})
			g.cut()
			script.Write([]byte("M104"))
			script.Control(session.Control{Kind: session.KindHalfClosed, Bits: 1})
		},
	} {
		withWiFiGateway(t, name, longShared, func(_ *testing.T, g *wifiGateway) {
			play(g)
			g.wantEnd(20)
			g.wantReceived("")
		})
	}

	for name, change := range map[string]func(*wifiGateway, *client.Port){
		"the program closes": func(_ *wifiGateway, app *client.Port) { _ = app.Close() },
		"hold is lowered": func(g *wifiGateway, _ *client.Port) {
			g.rule.Hold = 30 * time.Second
			g.Update(g.config().Policy)
		},
		"an age limit is set": func(g *wifiGateway, _ *client.Port) {
			g.rule.MaxStaleToDevice = time.Second
			g.Update(g.config().Policy)
		},
	} {
		withWiFiGateway(t, name, longHold, func(_ *testing.T, g *wifiGateway) {
			app := g.open(client.PortOptions{})
			g.cut()
			g.write(app, "G1")
			g.at(50)
			change(g, app)
			g.wantEnd(50)
			g.wantReceived("")
		})
	}
}

// These devices leave the end of a silent connection to the kernel, so they are never reported as kept.
func TestSilentGatewayIsNotKeptForEveryDevice(t *testing.T) {
	for name, rule := range map[string]profile.Rule{
		"max_stale":           {MaxStale: time.Hour},
		"max_stale_to_device": {MaxStaleToDevice: time.Hour},
		"Z-Wave":              {Kind: "zwave", MaxStale: -1},
		"Thread":              {Kind: "thread", MaxStale: -1},
		"Modbus":              {Protocol: profile.ProtocolModbus},
	} {
		rule.Hold = 10 * time.Minute
		withWiFiGateway(t, name, rule, func(t *testing.T, g *wifiGateway) {
			g.open(client.PortOptions{})
			g.cut()
			if g.at(30); g.Device("printer").State != registry.StateInUse {
				t.Errorf("the device is %+v, want it in use", g.Device("printer"))
			}
		})
	}
}

// The time for which a connection was kept counts towards the hold time.
func TestKeptGatewayDoesNotDoubleTheHold(t *testing.T) {
	withWiFiGateway(t, "1 minute", profile.Rule{Hold: time.Minute}, func(t *testing.T, g *wifiGateway) {
		app := g.DialOwner(session.Open{Device: "printer"})
		g.cut()
		err := <-app.Ended
		if lasted := time.Since(g.FailedAt()).Round(2 * time.Second); !errors.Is(err, session.CodeGone) || lasted != 80*time.Second {
			t.Errorf("the session ended with %v after %v, want CodeGone after 80 s", err, lasted)
		}
	})
}

// The redial after a kept connection must not look like the gateway's return.
func TestGatewayStaysAwayAfterItsKeptConnection(t *testing.T) {
	withWiFiGateway(t, "2 minutes", longHold, func(t *testing.T, g *wifiGateway) {
		g.open(client.PortOptions{})
		g.cut()
		for g.at(118); time.Since(g.FailedAt()) < 130*time.Second; time.Sleep(100 * time.Millisecond) {
			if d := g.Device("printer"); d.State != registry.StateAway {
				t.Fatalf("after %v, the device is %v, want away", time.Since(g.FailedAt()), d.State)
			}
		}

		g.mend()
		if d := g.Device("printer"); d.State != registry.StateInUse || g.problems() != "" {
			t.Errorf("afterwards, the device is %v with the problems %q, want in use and none", d.State, g.problems())
		}
	})
}

func TestClosingASilentGatewayDiscardsItsBytes(t *testing.T) {
	for name, end := range map[string]func(*wifiGateway, *client.Port){
		"replug":       func(g *wifiGateway, _ *client.Port) { _, _ = g.Publisher.Replug("printer") }, // its dial fails
		"unpublish":    func(g *wifiGateway, _ *client.Port) { g.Update(profile.Policy{}) },
		"close_unused": func(_ *wifiGateway, app *client.Port) { _ = app.Close() },
		"exit":         func(g *wifiGateway, _ *client.Port) { g.RestartOwner(publish.Config{}) },
	} {
		rule := longHold
		rule.CloseUnused = name == "close_unused"
		withWiFiGateway(t, name, rule, func(t *testing.T, g *wifiGateway) {
			app := g.open(client.PortOptions{})
			g.write(app, "G1")
			g.cut()
			g.write(app, "G2")
			synctest.Wait()
			end(g, app)

			g.at(22)
			g.wantReceived("G1")
			if g.FirstClosedAt().IsZero() {
				t.Error("the connection is still open")
			}
		})
	}
}

func TestConsoleDrainWaitsForASilentGateway(t *testing.T) {
	drain := func(g *wifiGateway) (app *client.Port, done chan error) {
		app, done = g.open(client.PortOptions{Kind: client.KindConsole}), make(chan error, 1)
		g.cut()
		g.write(app, "G1")
		g.Running.Go(func() { done <- app.Drain() })
		if g.at(60); len(done) > 0 {
			g.T.Fatalf("Drain has returned %v in the outage", <-done)
		}
		return app, done
	}

	withWiFiGateway(t, "it returns", longHold, func(t *testing.T, g *wifiGateway) {
		_, done := drain(g)
		if g.wantReceived("G1"); len(done) == 0 || <-done != nil {
			t.Error("Drain has not succeeded after the outage")
		}
	})

	withWiFiGateway(t, "the user aborts", longHold, func(t *testing.T, g *wifiGateway) {
		app, done := drain(g)
		_ = app.ResetOutputBuffer()
		if g.at(70); len(done) == 0 {
			t.Error("Drain is still waiting for discarded bytes")
		}
	})
}
