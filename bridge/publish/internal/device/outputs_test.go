package device_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

// withBoard runs a test with a device "board" that has modem lines.
func withBoard(t *testing.T, rule profile.Rule, test func(*testing.T, *bridgetest.Fixture)) {
	synctest.Test(t, func(t *testing.T) {
		rule.Match.VID, rule.Name = bridgetest.Pinned.Hardware.VID, "board"
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Pinned)
		defer f.Close()
		test(t, f)
	})
}

// TestOutputsFollowThePrograms checks DTR and RTS across consecutive sessions, and across concurrent ones on a
// shared device. want lists the outputs that are on after each step.
func TestOutputsFollowThePrograms(t *testing.T) {
	const both = uint64(line.ModemOutputs)
	opens := map[string]session.Open{"begin": {}, "take": {Unopened: true}, "restate": {Restates: uint64(line.RTS)}}
	controls := map[string]session.Control{
		"open": {AtOpen: true}, "close": {AtClose: true}, "drain": {}, "off": {Mask: both}, "on": {Mask: both, Bits: both},
	}

	for _, test := range []struct {
		name        string
		rule        profile.Rule
		steps, want string
	}{
		{"open and close", profile.Rule{}, "take open close open", "- DR - DR"},
		{"nobody opens", profile.Rule{}, "take end take end begin", "- - - - DR"},
		{"after an ordinary session", profile.Rule{}, "begin end take", "DR DR -"},
		{"HUPCL is cleared", profile.Rule{}, "take open end take end take open close end take", "- DR DR DR DR DR DR - - -"},
		{"another session between", profile.Rule{}, "take open end begin end take", "- DR DR DR DR -"},
		{"the rule fixes DTR on", profile.Rule{DTR: line.DriveOn}, "take open close off open", "D DR D - DR"},
		{"the rule fixes RTS off", profile.Rule{RTS: line.DriveOff}, "take open on open", "- D DR DR"},
		{"hupcl is off", profile.Rule{HUPCL: line.DriveOff}, "take open close", "DR DR DR"},
		{"another program has it open", profile.Rule{Busy: profile.BusyShare}, "begin take open close", "DR DR DR DR"},
		{"no other program has it open", profile.Rule{Busy: profile.BusyShare}, "take drain take open close", "- - - DR -"},
		{"a Modbus bus", profile.Rule{Protocol: profile.ProtocolModbus}, "take open close", "DR DR DR"},
		{"restated", profile.Rule{}, "begin off end restate end begin", "DR - - D D DR"},
	} {
		t.Run(test.name, func(t *testing.T) {
			withBoard(t, test.rule, func(t *testing.T, f *bridgetest.Fixture) {
				f.DialOwner(session.Open{Device: "board", ReadOnly: true})
				pins := f.Port(bridgetest.Pinned.Path)
				atOpen := line.ModemOutputs // the state after port.Open on Linux
				if test.rule.RTS == line.DriveOff {
					atOpen = line.DTR
				}
				_ = pins.SetModem(line.ModemOutputs, atOpen)
				pins.Drive(line.DSR, true) // makes the owner reread all modem lines

				var peer *bridgetest.Peer
				var have []string
				for step := range strings.FieldsSeq(test.steps) {
					moves := len(pins.Happened())
					open, begins := opens[step]
					if c, ok := controls[step]; ok {
						c.Kind = session.KindModem
						peer.Control(c)
					} else if begins {
						open.Device = "board"
						peer = f.DialOwner(open)
					} else {
						peer.Close()
					}

					synctest.Wait()
					on, _ := pins.Modem()
					have = append(have, map[line.ModemLines]string{0: "-", line.DTR: "D", line.RTS: "R", line.ModemOutputs: "DR"}[on&line.ModemOutputs])
					if told := peer.Told(session.KindModem); begins && (len(told) == 0 || told[0].Bits != uint64(on)) {
						t.Errorf("%s: %v are on, and the session is told %+v", step, on, told)
					}
					if failed := peer.Told(session.KindFailed); len(failed) > 0 || len(pins.Happened()) > moves+1 {
						t.Errorf("%s: failures %+v, output changes %q; want no failure, and at most one change", step, failed, pins.Happened()[moves:])
					}
				}

				if test.rule.Protocol == profile.ProtocolModbus {
					atOpen = 0
				}
				if peer.Accept.Raises != uint64(atOpen) {
					t.Errorf("ACCEPT says that an open raises %v, want %v", line.ModemLines(peer.Accept.Raises), atOpen)
				}
				if got := strings.Join(have, " "); got != test.want {
					t.Errorf("%s: got %s, want %s", test.steps, got, test.want)
				}
			})
		})
	}
}

// TestUnopenedAfterReplug checks that a replugged port is reopened with DTR and RTS as the program's last open or
// close left them.
func TestUnopenedAfterReplug(t *testing.T) {
	withBoard(t, profile.Rule{}, func(t *testing.T, f *bridgetest.Fixture) {
		peer := f.DialOwner(session.Open{Device: "board", Unopened: true})
		for _, want := range []line.Drive{line.DriveOff, line.DriveOn} {
			f.Unplug()
			time.Sleep(time.Second)
			if want == line.DriveOn {
				peer.Control(session.Control{Kind: session.KindModem, AtOpen: true})
				synctest.Wait() // deliver the control while the device is unplugged
			}
			f.Plug(bridgetest.Pinned)
			time.Sleep(3 * time.Second)
			if spec := f.Port(bridgetest.Pinned.Path).Spec(); spec.DTR != want || spec.RTS != want || len(peer.Told(session.KindFailed)) > 0 {
				t.Errorf("the port is opened with %+v, want %v; failed: %+v", spec, want, peer.Told(session.KindFailed))
			}
		}
	})
}

func TestCauseOfFailure(t *testing.T) {
	withBoard(t, profile.Rule{Busy: profile.BusyShare}, func(t *testing.T, f *bridgetest.Fixture) {
		peer, other := f.DialOwner(session.Open{Device: "board"}), f.DialOwner(session.Open{Device: "board"})
		last := func(p *bridgetest.Peer, seen *int) (c session.Control) {
			synctest.Wait()
			told := p.Told(session.KindFailed)[*seen:]
			if *seen += len(told); len(told) > 1 {
				t.Errorf("one control caused the failures %+v, want at most one", told)
			}
			for _, c = range told {
			}
			return c
		}

		var seen, seenByOther int
		for _, test := range []struct {
			fault        error
			ask          session.Control
			own, another session.Cause
			line         string
		}{
			{nil, session.Control{Kind: session.KindLine, Line: "9600n81"}, 0, session.CauseChanged, "9600n81"},
			{errors.New("invalid argument"), session.Control{Kind: session.KindLine, Line: "50n81"}, session.CauseRefused, 0, "9600n81"},
			{errors.New("broken pipe"), session.Control{Kind: session.KindModem, Mask: uint64(line.DTR)}, session.CauseRefused, 0, ""},
			{nil, session.Control{Kind: session.KindReset, Text: "none"}, session.CauseRefused, 0, ""},
			{port.ErrGone, session.Control{Kind: session.KindLine, Line: "4800n81"}, session.CauseAway, session.CauseChanged, "4800n81"},
			{port.ErrGone, session.Control{Kind: session.KindModem, Mask: uint64(line.RTS)}, session.CauseAway, 0, ""},
		} {
			f.Port(bridgetest.Pinned.Path).Fail(test.fault)
			peer.Control(test.ask)
			own, another := last(peer, &seen), last(other, &seenByOther)
			if own.Cause != test.own {
				t.Errorf("%+v with fault %v: the sender got cause %v, want %v", test.ask, test.fault, own.Cause, test.own)
			}
			if another.Cause != test.another {
				t.Errorf("%+v with fault %v: the other consumer got cause %v, want %v", test.ask, test.fault, another.Cause, test.another)
			}
			if own.Cause != 0 && own.Line != test.line {
				t.Errorf("%+v with fault %v: the sender got line %q, want %q", test.ask, test.fault, own.Line, test.line)
			}
			if another.Cause != 0 && (another.Line != test.line || !strings.HasPrefix(another.Text, "set by ")) {
				t.Errorf("%+v with fault %v: the other consumer got %+v, want line %q and who set it", test.ask, test.fault, another, test.line)
			}
		}

		f.Unplug()
		time.Sleep(time.Second)
		peer.Control(session.Control{Kind: session.KindBreak, Millis: 10})
		if c := last(peer, &seen); c.Cause != session.CauseAway {
			t.Errorf("break while unplugged: got %+v, want CauseAway", c)
		}

		f.Plug(bridgetest.Pinned)
		time.Sleep(3 * time.Second)
		if spec := f.Port(bridgetest.Pinned.Path).Spec(); spec.Line.Baud != 4800 || spec.RTS != line.DriveOff || spec.DTR == line.DriveOff {
			t.Errorf("port reopened with %+v, want 4800 baud, RTS off and DTR not off", spec)
		}
	})
}

// TestOutputsAreReportedFirst checks that Modem shows an output's new state as soon as the call that set it
// returns.
func TestOutputsAreReportedFirst(t *testing.T) {
	withBoard(t, profile.Rule{}, func(t *testing.T, f *bridgetest.Fixture) {
		synctest.Wait()
		program, err := f.Consumer(1, 0).Open("board", client.PortOptions{})
		if err != nil {
			t.Fatal(err)
		}
		program.Modem()      // waits for the first report
		for n := range 200 { // no time passes, and the window holds a limited number of reports
			want := n%2 == 1
			if err := program.SetDTR(want); err != nil {
				t.Fatal(err)
			}
			if _, on := program.Modem(); on.Has(line.DTR) != want {
				t.Fatalf("after call %d has set DTR to %v, the lines are %v", n, want, on)
			}
		}
	})
}
