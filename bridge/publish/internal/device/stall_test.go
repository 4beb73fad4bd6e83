package device_test

import (
	"cmp"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

var radioProfile = profile.Profile{
	Kind: "zigbee", AlwaysAnswers: true,
	Recipes: []profile.Recipe{{Name: "run", Steps: []profile.Step{{RTS: line.DriveOff}, {RTS: line.DriveOn}}}},
}

func writeUnanswered(p *bridgetest.Peer, writes int) {
	for range writes {
		time.Sleep(time.Second)
		p.Write([]byte("ping"))
	}
	synctest.Wait()
}

func wantReopens(f *bridgetest.Fixture, want int) {
	f.T.Helper()
	synctest.Wait()
	f.Set(func() {
		if got := f.Opens - 1; got != want {
			f.T.Errorf("the port was reopened %d times, want %d", got, want)
		}
	})
}

// TestStallConditions checks when the owner reopens a stalled port. A program writes without getting a response,
// and then a second program takes the device.
func TestStallConditions(t *testing.T) {
	type action = func(*meter, *bridgetest.Peer)
	control := func(c session.Control) action { return func(_ *meter, p *bridgetest.Peer) { p.Control(c) } }
	reset := func(m *meter, _ *bridgetest.Peer) { _ = m.Publisher.Reset(m.Ctx, "meter", "run") }
	const expect = 30 * time.Second

	for name, c := range map[string]struct {
		rule    profile.Rule
		known   profile.Profile
		writes  int
		then    action
		pause   time.Duration
		next    session.Open
		reopens int
	}{
		"three writes":       {known: radioProfile, writes: 3, reopens: 1},
		"two writes":         {known: radioProfile, writes: 2, pause: time.Minute},
		"answered":           {known: radioProfile, writes: 3, then: func(m *meter, _ *bridgetest.Peer) { m.sends("pong") }},
		"not a radio":        {writes: 3, pause: time.Minute},
		"after expect":       {rule: profile.Rule{Expect: expect}, pause: expect, reopens: 1},
		"within expect":      {rule: profile.Rule{Expect: expect}, pause: expect - time.Second},
		"board by profile":   {rule: profile.Rule{Expect: expect, Kind: "serial"}, known: profile.Profile{Kind: "board"}, pause: expect},
		"printer by rule":    {rule: profile.Rule{Expect: expect, Kind: "printer"}, pause: expect},
		"Modbus":             {rule: profile.Rule{Expect: expect, Protocol: profile.ProtocolModbus}, then: func(_ *meter, p *bridgetest.Peer) { p.Close() }, pause: time.Minute},
		"close_unused":       {rule: profile.Rule{CloseUnused: true}, known: radioProfile, writes: 3, reopens: 1},
		"second writer":      {rule: profile.Rule{Busy: profile.BusyShare}, known: radioProfile, writes: 3},
		"reader":             {known: radioProfile, writes: 3, next: session.Open{ReadOnly: true}},
		"resuming program":   {known: radioProfile, writes: 3, next: session.Open{Resume: true}},
		"recent reset":       {known: radioProfile, writes: 3, then: reset, pause: 9 * time.Minute},
		"old reset":          {known: radioProfile, writes: 3, then: reset, pause: 10 * time.Minute, reopens: 1},
		"program lowers DTR": {known: radioProfile, writes: 3, then: control(session.Control{Kind: session.KindModem, Mask: uint64(line.DTR)})},
		"close lowers DTR":   {known: radioProfile, writes: 3, then: control(session.Control{Kind: session.KindModem, AtClose: true}), reopens: 1},
		"own baud rate":      {known: radioProfile, writes: 3, then: control(session.Control{Kind: session.KindLine, Line: "460800n81"}), reopens: 1},
		"flow control":       {known: radioProfile, writes: 3, then: func(m *meter, _ *bridgetest.Peer) { m.Port(bridgetest.Pinned.Path).HoldInChip(time.Minute) }},
	} {
		t.Run(name, func(t *testing.T) {
			withMeter(t, c.rule, c.known, func(m *meter) {
				first := m.open()
				writeUnanswered(first, c.writes)
				if c.then != nil {
					c.then(m, first)
				}
				time.Sleep(c.pause)
				wantReopens(m.Fixture, 0)

				c.next.Device, c.next.Take = "meter", session.TakeForce
				m.DialOwner(c.next)
				wantReopens(m.Fixture, c.reopens)
			})
		})
	}
}

// TestStallNeedsUSBSerial checks that reopening a stalled port depends on its driver, not on its path.
func TestStallNeedsUSBSerial(t *testing.T) {
	for _, c := range []struct {
		path, driver string
		reopens      int
	}{{"/dev/ttyACM0", "cp210x", 1}, {"/dev/ttyUSB0", "cdc_acm", 0}, {"/dev/ttyACM0", "", 0}} {
		t.Run(cmp.Or(c.driver, "unknown"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stick := bridgetest.Zwave
				stick.Path, stick.Driver = c.path, c.driver
				rules := []profile.Rule{{Match: profile.Match{VID: "0658"}, Name: "stick", Expect: time.Minute}}
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: rules}}, stick)
				defer f.Close()
				f.DialOwner(session.Open{Device: "stick"})
				time.Sleep(time.Minute)
				f.DialOwner(session.Open{Device: "stick"})
				wantReopens(f, c.reopens)
			})
		})
	}
}

// TestStallReopenIsLikeFirstOpen checks that reopening a stalled port is invisible to the new program. An existing
// reader keeps its session and sees a gap.
func TestStallReopenIsLikeFirstOpen(t *testing.T) {
	withMeter(t, profile.Rule{DTR: line.DriveOff}, radioProfile, func(m *meter) {
		first, reader := m.open(), m.DialOwner(session.Open{Device: "meter", ReadOnly: true})
		want := m.Port(bridgetest.Pinned.Path).Spec()
		first.Control(session.Control{Kind: session.KindModem, Mask: uint64(line.ModemOutputs), Bits: uint64(line.DTR)})
		time.Sleep(10 * time.Minute)
		writeUnanswered(first, 3)

		second := m.open()
		wantReopens(m.Fixture, 1)
		if port := m.Port(bridgetest.Pinned.Path); port.Spec() != want || len(port.Happened()) > 0 {
			m.T.Errorf("reopened with %+v, then %v; want %+v", port.Spec(), port.Happened(), want)
		}

		m.sends("pong")
		m.after(5*time.Minute, "")
		if second.Got() != "pong" || reader.Got() != "pong" {
			m.T.Errorf("the program got %q and the reader %q, want pong for both", second.Got(), reader.Got())
		}
		for _, kind := range []session.Kind{session.KindPort, session.KindGap, session.KindLoss} {
			if told := second.Told(kind); len(told) > 0 {
				m.T.Errorf("the program received the controls %+v, want none", told)
			}
		}
		if gaps := reader.Told(session.KindGap); len(gaps) != 1 {
			m.T.Errorf("the reader's gaps are %+v, want one", gaps)
		}
		if lost, sessions := m.Publisher.Totals()["meter"].Lost, m.Publisher.Sessions(); lost != 0 || len(sessions) != 2 {
			m.T.Errorf("lost %d bytes with sessions %+v, want no loss and 2 sessions", lost, sessions)
		}
	})
}

// TestStallOfDeadDevice checks that a dead device is still reported as silent after its port is reopened, and is
// not reopened again without another unanswered write.
func TestStallOfDeadDevice(t *testing.T) {
	withMeter(t, profile.Rule{Expect: 30 * time.Second}, radioProfile, func(m *meter) {
		writeUnanswered(m.open(), 3)
		m.after(time.Minute, sentNothing)
		m.open()
		last := m.open()
		wantReopens(m.Fixture, 1)
		m.after(time.Second, sentNothing)
		writeUnanswered(last, 1)
		m.open()
		wantReopens(m.Fixture, 2)
	})
}

// TestStallReopenFails checks that the program gets the error if a stalled port cannot be reopened, and that a
// later open recovers.
func TestStallReopenFails(t *testing.T) {
	withMeter(t, profile.Rule{}, radioProfile, func(m *meter) {
		writeUnanswered(m.open(), 3)
		m.Set(func() { m.Broken = os.ErrPermission })
		_, err := m.TryOwner(identity.NodeID{2}, session.Open{Device: "meter"})
		if !errors.Is(err, session.CodeGone) || !strings.Contains(err.Error(), os.ErrPermission.Error()) {
			m.T.Errorf("open returned %v, want CodeGone with the permission error", err)
		}
		m.Set(func() { m.Broken = nil })
		next := m.open()
		m.sends("pong")
		if m.after(time.Second, ""); next.Got() != "pong" {
			m.T.Errorf("the program got %q, want pong", next.Got())
		}
	})
}
