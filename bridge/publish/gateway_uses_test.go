package publish_test

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// With the Z-Wave assist, a command written while the owner reconnects to a gateway is sent exactly once. A
// command written while the gateway is unreachable fails, and is never sent.
func TestGatewayAssist(t *testing.T) {
	const (
		sendData = "\x01\x09\x00\x13\x02\x02\x25\x02\x25\x07\xe0"
		accepted = "\x01\x04\x01\x13\x01\xe8"
		ack      = "\x06"
	)
	withGateway(t, "tcp://esp:23", profile.Rule{Hold: time.Minute}, nil, func(t *testing.T, g *fakeGateway) {
		app := g.DialOwner(session.Open{Device: "radio", Assist: session.AssistBoth})
		g.hangUp(nil)
		app.Write([]byte(sendData))
		if g.pass(time.Second); app.Got() != "" {
			t.Fatalf("the program got %x before the radio responded, want nothing", app.Got())
		}

		conn, _ := g.latest()
		wantRead(t, conn, sendData)
		_, _ = io.WriteString(conn, ack+accepted)
		wantRead(t, conn, ack)
		if g.pass(time.Minute); app.Got() != accepted {
			t.Errorf("the program got %x, want %x", app.Got(), accepted)
		}

		g.hangUp(func(context.Context, net.Conn) error { return syscall.ECONNREFUSED })
		app.Write([]byte(sendData))
		if g.pass(3 * time.Second); app.Got() == accepted {
			t.Error("the program is not told that its command has failed")
		}

		g.setAnswer(nil)
		g.pass(30 * time.Second)
		conn, _ = g.latest()
		_, _ = io.WriteString(conn, accepted)
		wantRead(t, conn, ack)
		app.Close()
	})
}

// A takeover reuses the connection to the gateway, and a claim still protects the device while the owner
// reconnects.
func TestGatewayClaimAndTake(t *testing.T) {
	withGateway(t, "tcp://esp:23", profile.Rule{Busy: profile.BusyRefuse}, nil, func(t *testing.T, g *fakeGateway) {
		first := g.DialOwner(session.Open{Device: "radio"})
		pod, err := g.TryOwner(identity.NodeID{2}, session.Open{Device: "radio", Take: session.TakeForce, Claim: "pod"})
		if err != nil {
			t.Fatal(err)
		}
		if err := <-first.Ended; !errors.Is(err, session.CodeKicked) {
			t.Errorf("the first session ended with %v, want CodeKicked", err)
		}

		g.hangUp(nil)
		if _, err := g.TryOwner(identity.NodeID{3}, session.Open{Device: "radio", Take: session.TakeForce}); !errors.Is(err, session.CodeBusy) {
			t.Errorf("forced open of a claimed device = %v, want CodeBusy", err)
		}

		pod.Write([]byte("mine"))
		conn, dials := g.latest()
		if wantRead(t, conn, "mine"); dials != 2 {
			t.Errorf("%d dials, want 2", dials)
		}
		pod.Close()
	})
}

// A gateway's history includes data received without any consumer, and a gap for each reconnect.
func TestGatewayHistory(t *testing.T) {
	withGateway(t, "unix:/run/vm.sock", profile.Rule{History: 1 << 16}, nil, func(t *testing.T, g *fakeGateway) {
		conn, _ := g.latest()
		_, _ = io.WriteString(conn, "panic")
		g.hangUp(nil)
		g.pass(time.Second)
		conn, _ = g.latest()
		_, _ = io.WriteString(conn, "login:")

		monitor := g.DialOwner(session.Open{Device: "radio", Kind: capture.SessionKind, ReadOnly: true, SinceMillis: 60_000})
		g.pass(time.Second)
		var have []string
		for records := []byte(monitor.Got()); len(records) > 0; {
			e, size, err := capture.Decode(records)
			if records = records[size:]; err != nil || size == 0 {
				t.Fatalf("decode the records %x: %v", records, err)
			} else if e.Kind == capture.FromDevice {
				have = append(have, string(e.Data))
			} else if e.Kind == capture.Gap {
				have = append(have, "gap")
			}
		}

		if want := []string{"panic", "gap", "login:"}; !slices.Equal(have, want) {
			t.Errorf("the history has %q, want %q", have, want)
		}
		monitor.Close()
	})
}

// Rule changes take effect on a gateway that is already published.
func TestGatewayReload(t *testing.T) {
	withGateway(t, "tcp://esp:23", profile.Rule{CloseUnused: true}, nil, func(t *testing.T, g *fakeGateway) {
		reload := func(address string, rule profile.Rule, wantDials int, wantProblem string) {
			t.Helper()
			rule.Match.Path, rule.Name = address, "radio"
			g.Update(profile.Policy{Rules: []profile.Rule{rule}})
			g.pass(40 * time.Second)

			_, dials := g.latest()
			got := g.problems()
			if dials != wantDials {
				t.Errorf("%+v: got %d dials, want %d", rule, dials, wantDials)
			}
			if path := g.Device("radio").Hardware.Path; path != address {
				t.Errorf("%+v: path = %q, want %q", rule, path, address)
			}
			if !strings.Contains(got, wantProblem) || (got == "") != (wantProblem == "") {
				t.Errorf("%+v: problems = %q, want %q", rule, got, wantProblem)
			}
		}

		const expect = 30 * time.Second
		reload("tcp://esp:23", profile.Rule{}, 1, "")
		reload("tcp://esp:23", profile.Rule{Expect: expect}, 1, "silent")
		reload("tcp://esp:23", profile.Rule{Expect: expect, WhenSilent: profile.Replug}, 3, "silent")
		reload("tcp://esp:23", profile.Rule{Expect: expect, CloseUnused: true}, 3, "") // no silence is reported while the port is closed
		reload("tcp://esp:23", profile.Rule{}, 4, "")

		old, _ := g.latest()
		reload("tcp://other:23", profile.Rule{}, 5, "")
		if _, err := old.Read(make([]byte, 1)); err == nil {
			t.Error("the old address is still connected")
		}
	})
}

// Rejected settings are still reported to the program if the gateway's first response was late.
func TestRFC2217GatewayThatWasLate(t *testing.T) {
	var server comPortServer
	late := func(ctx context.Context, far net.Conn) error {
		time.AfterFunc(1500*time.Millisecond, func() { _ = server.answer(ctx, far) })
		return nil
	}
	withGateway(t, "rfc2217://nport:4001", profile.Rule{}, late, func(t *testing.T, g *fakeGateway) {
		app := g.open()
		if mark, _ := line.Parse("57600m82"); app.SetLine(mark) == nil {
			t.Error("the program is not told that the gateway has no mark parity")
		}
	})
}

// A gateway that keeps closing active connections is reported as a problem, until a connection stays up. Closing
// idle connections is not a problem.
func TestUnsteadyGateway(t *testing.T) {
	withGateway(t, "tcp://esp:23", profile.Rule{}, nil, func(t *testing.T, g *fakeGateway) {
		for _, idle := range []time.Duration{time.Second, 0} {
			for range 5 {
				g.pass(2 * time.Second)
				conn, _ := g.latest()
				_, _ = io.WriteString(conn, "telegram")
				g.pass(idle)
				g.hangUp(nil)
			}
			if got := g.problems(); strings.Contains(got, "keeps closing the connection") != (idle == 0) {
				t.Errorf("closes after %v of silence: problems = %q, want \"keeps closing\" only without silence", idle, got)
			}
		}
		if g.pass(2 * time.Minute); g.problems() != "" {
			t.Errorf("problems after a stable connection = %q, want none", g.problems())
		}
	})
}
