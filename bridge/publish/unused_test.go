package publish_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestCloseUnused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rule := profile.Rule{Match: profile.Match{VID: "0658"}, Name: "stick"}
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)
		defer f.Close()
		one, two := f.Consumer(1, time.Minute), f.Consumer(2, time.Minute)
		isOpen := func() bool {
			_, err := f.Port(bridgetest.Zwave.Path).TryWrite(nil)
			return err == nil
		}

		if _ = f.OpenRaw(one, "stick", session.TakeNormal).Close(); !isOpen() {
			t.Fatal("the port is closed without close_unused")
		}

		rule.CloseUnused = true
		if f.Update(profile.Policy{Rules: []profile.Rule{rule}}); isOpen() {
			t.Fatal("the port stays open after the rule has changed")
		}

		kicked := f.OpenRaw(one, "stick", session.TakeNormal)
		app := f.OpenRaw(two, "stick", session.TakeForce)
		_ = kicked.Close()
		_, _ = app.Write([]byte("bye"))
		wantRead(t, f.Port(bridgetest.Zwave.Path).ToDevice, "bye")
		if f.Cut(); !isOpen() || f.Opens != 2 {
			t.Errorf("after a change of the consumer and a cut: %d opens, want 2 and an open port", f.Opens)
		}

		<-time.After(time.Second)
		_ = app.Close()
		<-time.After(time.Minute)
		d := f.Device("stick")
		if isOpen() {
			t.Error("the port is still open after the last consumer closed")
		}
		if f.Opens != 2 {
			t.Errorf("got %d opens, want 2", f.Opens)
		}
		if d.State != registry.StateAvailable {
			t.Errorf("state = %v, want available", d.State)
		}
		if gaps := f.Publisher.Totals()["stick"].Gaps; gaps > 0 {
			t.Errorf("got %d gaps, want none", gaps)
		}
	})
}

func TestCloseUnusedGateway(t *testing.T) {
	withGateway(t, "tcp://esp:23", profile.Rule{CloseUnused: true}, nil, func(t *testing.T, g *fakeGateway) {
		for want := 1; want <= 2; want++ {
			app := g.open()
			conn, dials := g.latest()
			_, _ = app.Write([]byte("bye"))
			_ = app.Close()
			wantRead(t, conn, "bye")
			if _, err := conn.Read(make([]byte, 1)); err == nil || dials != want {
				t.Errorf("got %d dials and the read error %v, want %d dials and a closed connection", dials, err, want)
			}
			g.pass(time.Minute)
		}
	})
}

// Two rules reach one PTY through different paths, and each has a saved name. Only one device may be published.
func TestOneTTYUnderTwoPaths(t *testing.T) {
	master, tty, err := publish.OpenSimulatedPTY()
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the PTY", master)
	defer master.Close()
	a, b := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")
	for _, link := range []string{a, b} {
		if err := os.Symlink(tty, link); err != nil {
			t.Fatal(err)
		}
	}

	for _, paths := range [][2]string{{a, b}, {a, tty}, {tty, a}} {
		synctest.Test(t, func(t *testing.T) {
			config := publish.Config{Ports: publish.Ports{Exists: func(string) bool { return true }}}
			for i, name := range []string{"first", "second"} {
				config.Policy.Rules = append(config.Policy.Rules, profile.Rule{Match: profile.Match{Path: paths[i]}, Name: name})
				config.Names = append(config.Names, publish.Named{Name: name, Base: name, RulePath: paths[i], Candidate: profile.Candidate{Path: paths[i]}})
			}
			f := bridgetest.NewFixture(t, config)
			defer f.Close()

			if got, want := f.Published(), []string{"first serial " + paths[0] + " available"}; !slices.Equal(got, want) {
				t.Errorf("%v: published %q, want %q", paths, got, want)
			}
			if _, err := f.Publisher.Publish(f.Ctx, paths[1], profile.Choice{Name: "third"}); err != nil || !slices.Equal(f.Published(), []string{"third serial " + paths[0] + " available"}) {
				t.Errorf("%v: Publish by the second path = %v with %q published, want the one device renamed to third", paths, err, f.Published())
			}
		})
	}
}
