package device_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// opensOf returns how many times ports were opened.
func opensOf(f *bridgetest.Fixture) (n int) {
	synctest.Wait()
	f.Set(func() { n = f.Opens })
	return n
}

// TestFirstUse checks that a port is not opened until an allowed node uses it, and then with the profile's DTR and
// RTS. After that it stays open, and is reopened after a replug.
func TestFirstUse(t *testing.T) {
	me := identity.NodeID{1}
	open := session.Open{Device: "garage-board", Take: session.TakeNormal}
	for _, test := range []struct {
		name string
		use  func(*bridgetest.Fixture) error
	}{
		{"session", func(f *bridgetest.Fixture) error {
			c, err := f.TryOwner(me, open)
			if err == nil {
				c.Close()
			}
			return err
		}},
		{"reading along", func(f *bridgetest.Fixture) error {
			c, err := f.TryOwner(me, session.Open{Device: "garage-board", ReadOnly: true, Kind: "monitor"})
			if err == nil {
				c.Close()
			}
			return err
		}},
		{"signal", func(f *bridgetest.Fixture) error {
			return f.Publisher.Signal(f.Ctx, "garage-board", []profile.Step{{DTR: line.DriveOff}})
		}},
		{"reset", func(f *bridgetest.Fixture) error { return f.Publisher.Reset(f.Ctx, "garage-board", "bootloader") }},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rules := []profile.Rule{{Match: profile.Match{VID: "303a"}, Allow: []identity.NodeID{me}}}
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Profiles: bridgetest.Boards, Rules: rules}}, bridgetest.Pinned)
				defer f.Close()

				time.Sleep(time.Hour)
				if _, err := f.TryOwner(identity.NodeID{2}, open); !errors.Is(err, session.CodeRefused) {
					t.Errorf("open by a node without access: got %v, want CodeRefused", err)
				}
				d := f.Device("garage-board")
				if n := opensOf(f); n != 0 {
					t.Errorf("port opened %d times before its first use, want 0", n)
				}
				if d.State != registry.StateAvailable {
					t.Errorf("state before the first use = %v, want available", d.State)
				}
				if len(d.Capabilities) != 2 {
					t.Errorf("capabilities = %v, want 2", d.Capabilities)
				}
				if d.Line != "74880n81" {
					t.Errorf("line = %s, want 74880n81", d.Line)
				}

				f.Unplug()
				time.Sleep(time.Minute)
				if d := f.Device("garage-board"); d.State != registry.StateAway {
					t.Errorf("state while unplugged = %v, want away", d.State)
				}
				f.Plug(bridgetest.Pinned)
				time.Sleep(time.Minute)
				if n := opensOf(f); n != 0 {
					t.Errorf("a replug opened the unused port %d times, want 0", n)
				}

				if err := test.use(f); err != nil {
					t.Fatal(err)
				}
				if spec := f.Port(bridgetest.Pinned.Path).Spec(); spec.DTR != line.DriveOff || spec.RTS != line.DriveOff {
					t.Errorf("port opened with %+v, want DTR and RTS off", spec)
				}

				time.Sleep(time.Hour)
				if err := test.use(f); err != nil || opensOf(f) != 1 {
					t.Errorf("port opened %d times for two uses (error %v), want 1", opensOf(f), err)
				}

				f.Unplug()
				time.Sleep(time.Minute)
				f.Plug(bridgetest.Pinned)
				time.Sleep(time.Minute)
				if n := opensOf(f); n != 2 {
					t.Errorf("opened %d times after a replug, want 2", n)
				}
			})
		})
	}
}

// TestPortInUse checks that an open fails immediately while another program has the port, and that the error names
// the program. The owner retries only on demand.
func TestPortInUse(t *testing.T) {
	const text = "port /dev/ttyACM0 is in use by zigbee2mqtt (pid 812)"
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		set := func(err error) { f.Set(func() { f.Broken = err }) }
		set(&port.BusyError{Path: bridgetest.Zwave.Path, By: "zigbee2mqtt (pid 812)"})
		open := session.Open{Device: "garage-zwave", Take: session.TakeForce}
		synctest.Wait()

		for range 2 {
			began := time.Now()
			_, err := f.TryOwner(identity.NodeID{1}, open)
			if !errors.Is(err, session.CodeOccupied) || !strings.Contains(err.Error(), text) || time.Since(began) > 0 {
				t.Errorf("open returned after %v with %v, want an immediate CodeOccupied with %q", time.Since(began), err, text)
			}
			if d := f.Device("garage-zwave"); d.State != registry.StateInUse || d.Detail != text {
				t.Errorf("device is %v with detail %q, want in use with %q", d.State, d.Detail, text)
			}
		}

		err := f.Publisher.Signal(f.Ctx, "garage-zwave", []profile.Step{{DTR: line.DriveOff}})
		if !errors.Is(err, session.CodeOccupied) || !strings.Contains(err.Error(), text) {
			t.Errorf("Signal: got %v, want CodeOccupied with %q", err, text)
		}

		time.Sleep(time.Hour)
		if n := opensOf(f); n != 3 {
			t.Errorf("tried %d times, want 3: as often as somebody asked", n)
		}

		set(nil)
		time.Sleep(10 * time.Second)
		if d := f.Device("garage-zwave"); d.State != registry.StateAvailable || opensOf(f) != 3 {
			t.Errorf("after the program ended, the device is %v (%q) with %d opens, want available with 3", d.State, d.Detail, opensOf(f))
		}
		f.DialOwner(open).Close()

		// After a replug, another program opens the port first while the device has no session.
		f.Unplug()
		time.Sleep(time.Minute)
		before := opensOf(f)
		set(&port.BusyError{Path: bridgetest.Zwave.Path, By: "zigbee2mqtt (pid 813)"})
		f.Plug(bridgetest.Zwave)
		time.Sleep(time.Hour)
		if n := opensOf(f) - before; n != 1 {
			t.Errorf("tried %d times after a replug, want once", n)
		}
	})
}

// TestBusyPortOpenedSeldom uses a port that must be opened to detect that it is busy. The owner must rate-limit
// those opens, even if a consumer retries every second.
func TestBusyPortOpenedSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		f.Set(func() { f.Broken = &port.BusyError{Path: bridgetest.Zwave.Path, MovedLines: true} })
		ctx, cancel := context.WithTimeout(f.Ctx, time.Minute)
		defer cancel()
		synctest.Wait()

		asked := 0
		for ; ctx.Err() == nil; time.Sleep(time.Second) {
			asked++
			if _, err := f.TryOwner(identity.NodeID{1}, session.Open{Device: "garage-zwave"}); !errors.Is(err, session.CodeOccupied) {
				t.Fatal(err)
			}
			if d := f.Device("garage-zwave"); d.State != registry.StateInUse {
				t.Errorf("state is %v after %d attempts, want in use", d.State, asked)
			}
		}

		if n := opensOf(f); n > 7 {
			t.Errorf("port opened %d times for %d requests in a minute, want at most 7", n, asked)
		}
	})
}

// TestOpenDuringReplug checks that a consumer's open waits while the owner is reopening the port.
func TestOpenDuringReplug(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		open := session.Open{Device: "garage-zwave", Take: session.TakeNormal}
		f.DialOwner(open).Close()
		f.Port(bridgetest.Zwave.Path).Unplug(bridgetest.ErrUnplugged) // replugged before discovery notices
		f.DialOwner(open).Close()
		f.Unplug()
		time.Sleep(2 * time.Second)
		if _, err := f.TryOwner(identity.NodeID{1}, open); !errors.Is(err, session.CodeGone) || !strings.Contains(err.Error(), "unplugged") {
			t.Errorf("open while unplugged: got %v, want CodeGone with the detail unplugged", err)
		}
	})
}
