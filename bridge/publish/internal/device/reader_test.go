package device_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// TestLoneReaderChangesNothing opens a read-only session and sends every control. The line settings, modem outputs
// and XOFF-blocked bytes left by an earlier writer must not change.
func TestLoneReaderChangesNothing(t *testing.T) {
	for _, kind := range []string{"pty", capture.SessionKind} {
		synctest.Test(t, func(t *testing.T) {
			rules := []profile.Rule{{Match: profile.Match{VID: "303a"}, Name: "board", HUPCL: line.DriveOn}}
			f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: rules}}, bridgetest.Pinned)
			defer f.Close()
			synctest.Wait()

			writer := f.DialOwner(session.Open{Device: "board", Line: "9600e71/xonxoff"})
			writer.Control(session.Control{Kind: session.KindModem, Mask: uint64(line.DTR)})
			writer.Write([]byte("held"))
			time.Sleep(time.Second)
			writer.Close()
			time.Sleep(time.Minute)
			tty := f.Port(bridgetest.Pinned.Path)
			settings, outputs := tty.Settings(), tty.Happened()

			reader := f.DialOwner(session.Open{Device: "board", Kind: kind, ReadOnly: true, Line: "300n81", Unopened: true, HUPCL: true})
			reader.Write([]byte("not for the device"))
			for _, c := range []session.Control{
				{Kind: session.KindLine, Line: "1200n81"},
				{Kind: session.KindModem, Mask: uint64(line.ModemOutputs), Bits: uint64(line.DTR)},
				{Kind: session.KindModem, AtOpen: true},
				{Kind: session.KindBreak, Millis: 100},
				{Kind: session.KindReset, Text: "bootloader"},
				{Kind: session.KindPurge, Bits: session.PurgeReceive | session.PurgeTransmit},
				{Kind: session.KindModem, AtClose: true},
			} {
				reader.Control(c)
			}
			time.Sleep(time.Second)
			reader.Close()
			time.Sleep(time.Minute)

			queued, _ := tty.Queued()
			if got := tty.Line().String(); got != "9600e71/xonxoff" {
				t.Errorf("%s: line = %s, want 9600e71/xonxoff", kind, got)
			}
			if got := tty.Settings(); !slices.Equal(got, settings) {
				t.Errorf("%s: applied settings = %v, want %v", kind, got, settings)
			}
			if got := tty.Happened(); !slices.Equal(got, outputs) {
				t.Errorf("%s: output changes = %v, want %v", kind, got, outputs)
			}
			if queued != len("held") {
				t.Errorf("%s: %d bytes are queued, want %d", kind, queued, len("held"))
			}
		})
	}
}

// TestEmptiedAllowEndsSessions changes access from everyone to nobody. Sessions must end, although the list of
// allowed nodes is empty in both cases.
func TestEmptiedAllowEndsSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := bridgetest.Refusing()
		config.Policy.Rules[0].Access = profile.AccessAll
		f := bridgetest.NewFixture(t, config, bridgetest.Zwave)
		defer f.Close()
		synctest.Wait()
		f.As(1)
		f.Only()
		config.Policy.Rules[0].Access = profile.AccessEmpty
		f.Update(config.Policy)
		synctest.Wait()
		_, err := f.TryOwner(identity.NodeID{1}, session.Open{Device: "garage-zwave", ReadOnly: true})
		if left := f.Publisher.Sessions(); len(left) > 0 || !errors.Is(err, session.CodeRefused) || f.Publisher.Allows("garage-zwave", identity.NodeID{1}) {
			t.Errorf("sessions = %+v and a new open returned %v, want no sessions and no access", left, err)
		}
	})
}

// TestUnseenLock simulates a port that is locked by a program outside the agent's container. The device must not
// appear available between a consumer's attempts.
func TestUnseenLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		f.Set(func() { f.Broken = &port.BusyError{Path: bridgetest.Zwave.Path, MovedLines: true} })
		synctest.Wait()

		for range 3 {
			if _, err := f.TryOwner(identity.NodeID{1}, session.Open{Device: "garage-zwave"}); !errors.Is(err, session.CodeOccupied) {
				t.Fatal(err)
			}
			time.Sleep(25 * time.Second)
			if d, user := f.Device("garage-zwave"), f.Publisher.Ports()[0].User; d.State != registry.StateInUse || user != "another program" {
				t.Errorf("device is %v and used by %q, want in use by another program", d.State, user)
			}
		}

		f.Set(func() { f.Broken = nil })
		time.Sleep(20 * time.Second)
		if d := f.Device("garage-zwave"); d.State != registry.StateAvailable || f.Opens != 3 {
			t.Errorf("after the program ended, the device is %v with %d opens, want available with 3", d.State, f.Opens)
		}
	})
}
