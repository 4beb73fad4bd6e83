package device_test

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

func TestSignal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Profiles: bridgetest.Boards}}, bridgetest.Pinned, bridgetest.Zwave)
		defer f.Close()
		d := f.Device("garage-board")
		if want := []string{session.CapabilityModem, session.CapabilityReset + "bootloader"}; !reflect.DeepEqual(d.Capabilities, want) {
			t.Errorf("capabilities %q, want %q", d.Capabilities, want)
		}

		port := f.Port(bridgetest.Pinned.Path)
		steps := []profile.Step{
			{DTR: line.DriveOn}, {Break: line.DriveOn, Wait: 250 * time.Millisecond}, {Break: line.DriveOff, RTS: line.DriveOn},
		}
		if err := f.Publisher.Signal(f.Ctx, "garage-board", steps); err != nil {
			t.Fatal(err)
		}
		if err := f.Publisher.Reset(f.Ctx, "garage-board", "bootloader"); err != nil {
			t.Fatal(err)
		}
		want := []string{
			"0s dtr", "0s break on", "250ms dtr+rts", "250ms break off",
			"250ms rts", "350ms dtr", "400ms none",
		}
		if have := port.Happened(); !reflect.DeepEqual(have, want) {
			t.Errorf("the device saw %q, want %q", have, want)
		}

		ctx, cancel := context.WithTimeout(f.Ctx, time.Second)
		defer cancel()
		err := f.Publisher.Signal(ctx, "garage-board", []profile.Step{{Break: line.DriveOn, Wait: 5 * time.Second}, {Break: line.DriveOff}})
		if have := port.Happened(); !errors.Is(err, context.DeadlineExceeded) || have[len(have)-1] != "1.4s break off" {
			t.Errorf("interrupted break: got %v and %q, want a timeout and the break off at 1.4s", err, have)
		}

		for _, test := range []struct {
			name string
			err  error
			want error
		}{
			{"no device", f.Publisher.Signal(f.Ctx, "nothing", steps), session.CodeNotFound},
			{"no recipe", f.Publisher.Reset(f.Ctx, "garage-board", "nothing"), profile.ErrNoRecipe},
			{"nothing to do", f.Publisher.Signal(f.Ctx, "garage-board", nil), profile.ErrProfile},
			{"a break without an end", f.Publisher.Signal(f.Ctx, "garage-board", steps[1:2]), profile.ErrProfile},
			{"no pins", f.Publisher.Signal(f.Ctx, "garage-zwave", steps), bridgetest.ErrNoPins},
		} {
			if !errors.Is(test.err, test.want) {
				t.Errorf("%s: %v, want %v", test.name, test.err, test.want)
			}
		}

		f.Unplug()
		time.Sleep(2 * time.Second)
		if err := f.Publisher.Signal(f.Ctx, "garage-board", steps); !errors.Is(err, session.CodeGone) {
			t.Errorf("Signal while unplugged: got %v, want CodeGone", err)
		}
	})
}

// TestSignalsOfSession checks that controls are applied in order with the data, and that the state of the modem
// lines is reported to the consumer.
func TestSignalsOfSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Profiles: bridgetest.Boards}}, bridgetest.Pinned)
		defer f.Close()
		c := f.DialOwner(session.Open{Device: "garage-board", Take: session.TakeNormal})
		if have := time.Duration(c.Accept.StaleMillis) * time.Millisecond; have != 1500*time.Millisecond || c.Accept.HoldMillis != 7000 || c.Accept.Line != "74880n81" {
			t.Errorf("ACCEPT = %+v, want stale 1500 ms, hold 7000 ms and line 74880n81", c.Accept)
		}

		const all = uint64(line.DTR | line.RTS | line.CTS | line.DSR | line.DCD | line.RI)
		expect := func(what string, on line.ModemLines) {
			t.Helper()
			synctest.Wait()
			told := c.Told(session.KindModem)
			if len(told) == 0 || told[len(told)-1].Bits != uint64(on) || told[len(told)-1].Mask != all {
				t.Errorf("%s: told %+v, want %v", what, told, on)
			}
		}

		expect("at the start", line.CTS)
		port := f.Port(bridgetest.Pinned.Path)
		port.Drive(line.DCD, true)
		expect("an input", line.CTS|line.DCD)
		c.Control(session.Control{Kind: session.KindModem, Mask: uint64(line.ModemOutputs), Bits: uint64(line.DTR)})
		expect("an output", line.CTS|line.DCD|line.DTR)

		c.Control(session.Control{Kind: session.KindBreak, Millis: 20})
		c.Control(session.Control{Kind: session.KindReset, Text: "bootloader"})
		c.Write([]byte("sync"))
		if have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(port.ToDevice.Read), 4); err != nil || string(have) != "sync" {
			t.Errorf("the device read %q, %v, want sync", have, err)
		}
		want := []string{"0s dtr", "0s break on", "20ms break off", "20ms rts", "120ms dtr", "170ms none"}
		if have := port.Happened(); !reflect.DeepEqual(have, want) {
			t.Errorf("the device saw %q, want %q", have, want)
		}

		c.Control(session.Control{Kind: session.KindReset, Text: "nothing"})
		synctest.Wait()
		if told := c.Told(session.KindFailed); len(told) != 1 || told[0].Text == "" {
			t.Errorf("unknown recipe: failures = %+v, want one with a text", told)
		} else if told[0].Mask != uint64(line.ModemOutputs) || told[0].Bits != 0 {
			t.Errorf("unknown recipe: failure = %+v, want it to report DTR and RTS as off", told[0])
		}

		c.Control(session.Control{Kind: session.KindBreak, Bits: 1})
		synctest.Wait()
		c.Close()
		synctest.Wait()
		if have := port.Happened(); have[len(have)-1] != "170ms break off" {
			t.Errorf("a break outlives its session: %q", have)
		}
	})
}

// TestOutputsAtBegin checks that a new session starts with DTR and RTS in their initial state, even if the
// previous session changed them, for example by closing a PTY with HUPCL.
func TestOutputsAtBegin(t *testing.T) {
	both := uint64(line.ModemOutputs)
	for _, test := range []struct {
		name string
		rule profile.Rule
		told []profile.Step // sent with Signal before the first session
		did  session.Control
		want []string
	}{
		{"dropped, the rule says nothing", profile.Rule{}, nil, session.Control{Mask: both}, []string{"none", "dtr+rts"}},
		{"dropped, the rule wants one off", profile.Rule{DTR: line.DriveOff}, nil, session.Control{Mask: both}, []string{"none", "rts"}},
		{"dropped, the rule wants one on and one off", profile.Rule{DTR: line.DriveOn, RTS: line.DriveOff}, nil, session.Control{Mask: both}, []string{"none", "dtr"}},
		{"raised, the rule wants both off", profile.Rule{DTR: line.DriveOff, RTS: line.DriveOff}, nil, session.Control{Mask: both, Bits: both}, []string{"dtr+rts", "none"}},
		{"one dropped, the other is left alone", profile.Rule{}, nil, session.Control{Mask: uint64(line.RTS)}, []string{"none", "rts"}},
		{"nothing done", profile.Rule{DTR: line.DriveOff}, nil, session.Control{}, nil},
		{"a person set one", profile.Rule{}, []profile.Step{{RTS: line.DriveOff}}, session.Control{Mask: both}, []string{"none", "none", "dtr"}},
		{"a person set it, nothing done", profile.Rule{}, []profile.Step{{RTS: line.DriveOff}}, session.Control{}, []string{"none"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				test.rule.Match, test.rule.Name = profile.Match{VID: "303a"}, "lab"
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{test.rule}}}, bridgetest.Pinned)
				defer f.Close()
				port := f.Port(bridgetest.Pinned.Path)
				if test.told != nil {
					if err := f.Publisher.Signal(f.Ctx, "lab", test.told); err != nil {
						t.Fatal(err)
					}
				}

				open := session.Open{Device: "lab", Take: session.TakeNormal}
				first := f.DialOwner(open)
				if test.did.Mask != 0 {
					test.did.Kind = session.KindModem
					first.Control(test.did)
				}
				synctest.Wait()
				first.Close()
				synctest.Wait()

				second := f.DialOwner(open)
				var have []string
				for _, h := range port.Happened() {
					have = append(have, strings.TrimPrefix(h, "0s "))
				}
				if !slices.Equal(have, test.want) {
					t.Errorf("the device saw %q, want %q", have, test.want)
				}
				second.Close()
			})
		})
	}
}

// TestProfiles: settings that a rule leaves out come from the profile.
func TestProfiles(t *testing.T) {
	chip := bridgetest.USB("/dev/ttyUSB0", "10c4", "ea60", "abc", "1-3")
	board := profile.Match{VID: "303a"}
	for _, test := range []struct {
		name  string
		rules []profile.Rule
		want  publish.PortSpec
		kind  string
		prof  string
	}{
		{"no rule", nil, publish.PortSpec{Line: line.Settings{Baud: 74880, DataBits: 8}, DTR: line.DriveOff, RTS: line.DriveOff}, "board", "esp32"},
		{"a rule without settings", []profile.Rule{{Match: board}},
			publish.PortSpec{Line: line.Settings{Baud: 74880, DataBits: 8}, DTR: line.DriveOff, RTS: line.DriveOff}, "board", "esp32"},
		{"a rule overrides", []profile.Rule{{Match: board, Kind: "lab", Line: line.Settings{Baud: 300, DataBits: 7}, RTS: line.DriveOn}},
			publish.PortSpec{Line: line.Settings{Baud: 300, DataBits: 7}, DTR: line.DriveOff, RTS: line.DriveOn}, "lab", "esp32"},
		{"turned off", []profile.Rule{{Match: board, Profile: profile.ProfileNone}}, publish.PortSpec{}, "serial", ""},
		{"another", []profile.Rule{{Match: board, Profile: "any"}}, publish.PortSpec{Line: line.Settings{Baud: 9600, DataBits: 8}}, "serial", "any"},
		{"one that is not known", []profile.Rule{{Match: board, Profile: "nothing"}}, publish.PortSpec{}, "serial", ""},
		{"RS-485", []profile.Rule{{Match: board, Profile: profile.ProfileNone, RS485: line.RS485{On: true}}},
			publish.PortSpec{RS485: line.RS485{On: true}}, "serial", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Profiles: bridgetest.Boards, Rules: test.rules}}, bridgetest.Pinned, chip)
				defer f.Close()
				f.DialOwner(session.Open{Device: "garage-" + test.kind, Take: session.TakeNormal}).Close()

				test.want.Path = bridgetest.Pinned.Path
				if have := f.Port(bridgetest.Pinned.Path).Spec(); have != test.want {
					t.Errorf("opened with %+v, want %+v", have, test.want)
				}
				if have := f.Published(); len(have) != 1 { // a generic profile publishes nothing
					t.Errorf("published %q, want one device", have)
				}
				d := f.Device("garage-" + test.kind)
				if d.Kind != test.kind || d.Profile != test.prof || d.State != registry.StateAvailable {
					t.Errorf("device = %+v, want available with kind %q and profile %q", d, test.kind, test.prof)
				}
			})
		})
	}
}

// TestProfilePolicy checks that the profile's busy policy applies unless the rule overrides it.
func TestProfilePolicy(t *testing.T) {
	for _, test := range []struct {
		name string
		rule profile.Rule
		want error
	}{
		{"the profile refuses", profile.Rule{}, session.CodeBusy},
		{"the rule kicks", profile.Rule{Busy: profile.BusyKick}, nil},
		{"no profile", profile.Rule{Profile: profile.ProfileNone, Name: "garage-board"}, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				test.rule.Match = profile.Match{VID: "303a"}
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Profiles: bridgetest.Boards, Rules: []profile.Rule{test.rule}}}, bridgetest.Pinned)
				defer f.Close()

				open := session.Open{Device: "garage-board", Take: session.TakeNormal}
				first := f.DialOwner(open)
				second, err := f.TryOwner([16]byte{2}, open)
				if !errors.Is(err, test.want) {
					t.Errorf("second open: got %v, want %v", err, test.want)
				}
				if err == nil {
					second.Close()
				}
				first.Close()
			})
		})
	}
}
