package device_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// fromDeviceIn extracts the device's output from a monitor's capture records.
func fromDeviceIn(t *testing.T, records []byte) (data string) {
	t.Helper()
	for len(records) > 0 {
		e, n, err := capture.Decode(records)
		if n == 0 || err != nil {
			t.Fatalf("records % x: %v", records, err)
		}
		if records = records[n:]; e.Kind == capture.FromDevice {
			data += string(e.Data)
		}
	}
	return data
}

// TestAssistChangesNothingForOthers checks that readers and monitors receive the stick's unfiltered output,
// whether they connect before or after the assisted program.
func TestAssistChangesNothingForOthers(t *testing.T) {
	const frame, damaged = "\x01\x03\x00\x20\xdc", "\x01\x03\x00\x20\x00"
	for assist, programGets := range map[session.Assist]string{
		session.AssistNone: "\x06\x15\x18" + damaged + frame,
		session.AssistBoth: frame,
	} {
		synctest.Test(t, func(t *testing.T) {
			rule := profile.Rule{Match: profile.Match{VID: "0658"}, History: 4096}
			f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)
			defer f.Close()

			var readers, monitors []*bridgetest.Peer
			join := func() {
				open := session.Open{Device: "garage-zwave", ReadOnly: true}
				readers = append(readers, f.DialOwner(open))
				for _, open.SinceMillis = range []uint64{0, 1000} {
					open.Kind = capture.SessionKind
					monitors = append(monitors, f.DialOwner(open))
				}
			}
			join()
			program := f.DialOwner(session.Open{Device: "garage-zwave", Assist: assist})
			join()

			sent := ""
			for _, piece := range []string{"\x06", "\x15", "\x18", damaged, frame[:2], frame[2:]} {
				_, _ = f.Port(bridgetest.Zwave.Path).FromDevice.Write([]byte(piece))
				sent += piece
			}
			time.Sleep(time.Second)

			if got := program.Got(); got != programGets {
				t.Errorf("assist %v: the program got % x, want % x", assist, got, programGets)
			}
			for i, p := range readers {
				if got := p.Got(); got != sent {
					t.Errorf("assist %v: reader %d got % x, want % x", assist, i, got, sent)
				}
			}
			for i, p := range monitors {
				if got := fromDeviceIn(t, []byte(p.Got())); got != sent {
					t.Errorf("assist %v: monitor %d got % x, want % x", assist, i, got, sent)
				}
			}
		})
	}
}

// TestRoleAfterChangeOfRule checks that a rule change ends a session with CodeCannotResume if the session would
// now get a different role.
func TestRoleAfterChangeOfRule(t *testing.T) {
	plain, shared, bus := profile.Rule{}, profile.Rule{Busy: profile.BusyShare}, profile.Rule{Protocol: profile.ProtocolModbus}
	assisted, monitor := session.Open{Assist: session.AssistBoth}, session.Open{ReadOnly: true, Kind: capture.SessionKind}
	for _, test := range []struct {
		name     string
		open     session.Open
		from, to profile.Rule
		ends     bool
	}{
		{"a writer is shared", session.Open{}, plain, shared, false},
		{"an assisted writer is shared", assisted, plain, shared, true},
		{"an assisted writer refuses others", assisted, plain, profile.Rule{Busy: profile.BusyRefuse}, false},
		{"a writer on a new bus", session.Open{}, plain, bus, true},
		{"a reader on a new bus", session.Open{ReadOnly: true}, plain, bus, true},
		{"a monitor on a new bus", monitor, plain, bus, false},
		{"a master without its bus", assisted, bus, plain, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			withBoard(t, test.from, func(t *testing.T, f *bridgetest.Fixture) {
				test.open.Device, test.to.Name, test.to.Match.VID = "board", "board", bridgetest.Pinned.Hardware.VID
				peer := f.DialOwner(test.open)
				if test.from.Protocol == profile.ProtocolModbus && peer.Accept.Assist != session.AssistNone {
					t.Errorf("assist on a Modbus bus = %v, want none", peer.Accept.Assist)
				}

				f.Update(profile.Policy{Rules: []profile.Rule{test.to}})
				var err error
				select {
				case err = <-peer.Ended:
				case <-time.After(time.Second):
				}
				if (err != nil) != test.ends || test.ends && !errors.Is(err, session.CodeCannotResume) {
					t.Errorf("session error = %v; want it to end with CodeCannotResume: %v", err, test.ends)
				}
			})
		})
	}
}

// A bus would ignore the requests of a consumer that sends them as plain bytes, so it refuses such a consumer.
func TestOpenWithoutModbus(t *testing.T) {
	bus := profile.Rule{Protocol: profile.ProtocolModbus}
	for name, test := range map[string]struct {
		rule      profile.Rule
		open      session.Open
		isRefused bool
	}{
		"a writer on a bus":        {bus, session.Open{}, true},
		"a reader on a bus":        {bus, session.Open{ReadOnly: true}, true},
		"a monitor on a bus":       {bus, session.Open{ReadOnly: true, Kind: capture.SessionKind}, false},
		"a current program":        {bus, session.Open{Modbus: true}, false},
		"a writer on a plain port": {profile.Rule{}, session.Open{}, false},
	} {
		t.Run(name, func(t *testing.T) {
			withBoard(t, test.rule, func(t *testing.T, f *bridgetest.Fixture) {
				test.open.Device = "board"
				synctest.Wait()
				if _, err := f.TryOpen(identity.NodeID{1}, test.open); errors.Is(err, session.CodeRefused) != test.isRefused || (err == nil) == test.isRefused {
					t.Errorf("open: %v; want a refusal: %v", err, test.isRefused)
				}
			})
		})
	}
}
