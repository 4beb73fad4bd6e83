package device_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/publish/internal/device"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// TestReadOnlySession checks that a read-only session receives the device's output, but cannot change anything or slow
// down the writer.
func TestReadOnlySession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := bridgetest.Refusing()
		config.Window = 8192
		config.Policy.Rules[0].Allow = []identity.NodeID{{1}}
		config.Policy.Rules[0].AllowRead = []identity.NodeID{{2}}
		f := bridgetest.NewFixture(t, config, bridgetest.Zwave)
		defer f.Close()

		read := session.Open{Device: "garage-zwave", ReadOnly: true, Line: "9600n81"}
		synctest.Wait()
		for n, want := range map[byte]error{2: nil, 3: session.CodeRefused} {
			p, err := f.TryOwner(identity.NodeID{n}, read)
			if !errors.Is(err, want) {
				t.Errorf("node %d reads: %v, want %v", n, err, want)
			}
			if err == nil {
				p.Close()
			}
		}

		write := session.Open{Device: "garage-zwave", Take: session.TakeForce}
		if _, err := f.TryOwner(identity.NodeID{2}, write); !errors.Is(err, session.CodeRefused) {
			t.Errorf("open for writing with read access only: got %v, want CodeRefused", err)
		}

		reader, err := f.TryOwner(identity.NodeID{2}, read)
		if err != nil {
			t.Fatal(err)
		}
		if d := f.Device("garage-zwave"); d.State != registry.StateAvailable || d.Detail != "monitored by 1" {
			t.Errorf("device is %v with detail %q, want available and monitored by 1", d.State, d.Detail)
		}

		writer := f.As(1)
		port := f.Port(bridgetest.Zwave.Path)
		reader.Write([]byte("not for the device"))
		reader.Control(session.Control{Kind: session.KindLine, Line: "300n81"})
		reader.Control(session.Control{Kind: session.KindPurge, Bits: session.PurgeReceive | session.PurgeTransmit})
		writer.Write([]byte("for the device"))
		if have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(port.ToDevice.Read), 14); err != nil || string(have) != "for the device" {
			t.Errorf("the device read %q, %v, want only the writer's bytes", have, err)
		}
		if have := port.Line().String(); have != "115200n81" {
			t.Errorf("line = %v, want 115200n81", have)
		}
		if have := last(writer.Told(session.KindUsers)); !strings.HasSuffix(have, "(read-only)") {
			t.Errorf("users reported to the writer = %q, want a read-only user", have)
		}

		reader.Deafen()
		data := bridgetest.Noise(1, 50000)
		f.Running.Go(func() { _, _ = port.FromDevice.Write(data) })
		time.Sleep(time.Second)
		if writer.Got() != string(data) {
			t.Error("the writer did not receive all of the device's data")
		}
		if have := reader.Got(); have == "" || have != string(data[:len(have)]) || len(have) > 8192 {
			t.Errorf("the reader got %d bytes, want the first 1 to 8192 bytes of the data", len(have))
		}

		writer.Close()
		if d := f.Device("garage-zwave"); d.State != registry.StateAvailable {
			t.Errorf("state after the writer closed = %v, want available", d.State)
		}
		reader.Close()
	})
}

// TestCutWhileAway checks that a session survives a simultaneous unplug and network outage, whichever ends first.
func TestCutWhileAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		r := f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakeNormal)
		first := f.Only()

		for _, pathFirst := range []bool{true, false} {
			f.Unplug()
			f.Set(func() { f.Down = true })
			f.Cut()
			if _, err := r.Write([]byte("meanwhile")); err != nil {
				t.Fatal(err)
			}

			back := []func(){
				func() { f.Plug(bridgetest.Zwave) },
				func() { f.Set(func() { f.Down = false }); f.Changed() },
			}
			if pathFirst {
				back[0], back[1] = back[1], back[0]
			}
			for _, restore := range back {
				time.Sleep(3 * time.Second)
				restore()
			}

			time.Sleep(3 * time.Second)
			if have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(f.Port(bridgetest.Zwave.Path).ToDevice.Read), 9); err != nil || string(have) != "meanwhile" {
				t.Errorf("the device read %q, %v, want meanwhile", have, err)
			}
			time.Sleep(time.Second)
		}

		s := f.Only()
		if s.ID != first.ID {
			t.Errorf("session ID = %v, want %v", s.ID, first.ID)
		}
		if s.Resumed != 2 {
			t.Errorf("Resumed = %d, want 2", s.Resumed)
		}
		if s.Lost != 0 || s.Gaps != 2 {
			t.Errorf("lost %d bytes in %d gaps, want 0 in 2", s.Lost, s.Gaps)
		}

		_ = r.Close()
		synctest.Wait()
		want := device.Totals{ToDevice: 18, Gaps: 2} // totals include closed sessions
		if have := f.Publisher.Totals()["garage-zwave"]; have != want {
			t.Errorf("the device has carried %+v, want %+v", have, want)
		}
	})
}
