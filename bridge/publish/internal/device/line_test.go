package device_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

// TestEarlierSessionKeepsItsLine opens a session with different line settings while bytes from a closed session
// are still queued. Those bytes must be sent with the old settings.
func TestEarlierSessionKeepsItsLine(t *testing.T) {
	for name, taken := range map[string]int{"the device takes them slowly": 6, "the device stops": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
				defer f.Close()
				first := f.DialOwner(session.Open{Device: "garage-zwave", Line: "57600n81"})
				first.Write([]byte("UNLOCK"))
				synctest.Wait()
				first.Close()

				port := f.Port(bridgetest.Zwave.Path)
				f.Running.Go(func() {
					for i := range taken {
						time.Sleep(101 * time.Millisecond)
						if have := port.Line(); have.Baud != 57600 {
							t.Errorf("byte %d was sent at %v, want 57600 baud", i, have)
						}
						_, _ = port.ToDevice.Read(make([]byte, 1))
					}
				})

				began := time.Now()
				second := f.DialOwner(session.Open{Device: "garage-zwave", Line: "9600n81"})
				if have, took := port.Line(), time.Since(began); have.Baud != 9600 || took > time.Second {
					t.Errorf("the next session has %v after %v, want 9600 baud within 1s", have, took)
				}
				second.Close()
			})
		})
	}
}

// TestLineAfterChangeOfRule changes the rule from 115200n81 to 9600e71 during a session. Settings that the program
// chose must be kept.
func TestLineAfterChangeOfRule(t *testing.T) {
	for _, test := range []struct {
		name string
		open session.Open
		sets string
		want string
	}{
		{"nothing is set", session.Open{}, "", "9600e71"},
		{"equal settings in OPEN", session.Open{Line: "115200n81"}, "", "115200n81"},
		{"equal settings later", session.Open{}, "115200n81", "115200n81"},
		{"a PTY", session.Open{Frameless: true}, "115200n81", "115200e71"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
				defer f.Close()
				f.DialOwner(session.Open{Device: "garage-zwave", Line: "300n81"}).Close()
				test.open.Device = "garage-zwave"
				peer := f.DialOwner(test.open)
				defer peer.Close()
				if test.sets != "" {
					peer.Control(session.Control{Kind: session.KindLine, Line: test.sets})
				}
				synctest.Wait()

				rule := line.Settings{Baud: 9600, DataBits: 7, Parity: line.ParityEven}
				f.Update(profile.Policy{Rules: []profile.Rule{{Match: profile.Match{VID: "0658"}, Line: rule}}})
				time.Sleep(time.Second)
				if d := f.Device("garage-zwave"); d.Line != test.want || d.RuleLine != "9600e71" {
					t.Errorf("the device has %s and the rule %s, want %s", d.Line, d.RuleLine, test.want)
				}
			})
		})
	}
}

// TestSharedLineAfterChangeOfRule opens a second session that explicitly requests the current settings. A later
// rule change must not override them.
func TestSharedLineAfterChangeOfRule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rule := profile.Rule{Match: profile.Match{VID: "0658"}, Busy: profile.BusyShare}
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)
		defer f.Close()
		f.DialOwner(session.Open{Device: "garage-zwave"})
		f.DialOwner(session.Open{Device: "garage-zwave", Line: "115200n81"})
		rule.Line = line.Settings{Baud: 9600, DataBits: 8}
		f.Update(profile.Policy{Rules: []profile.Rule{rule}})
		time.Sleep(time.Second)
		if d := f.Device("garage-zwave"); d.Line != "115200n81" {
			t.Errorf("line = %s, want 115200n81", d.Line)
		}
	})
}

// TestRoundedRate simulates a chip that derives its baud rate from 24 MHz, like a CP2102N. The owner must report a
// slightly rounded rate as the requested one, because released consumers compare the two exactly.
func TestRoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		port := f.Port(bridgetest.Zwave.Path)
		port.Divide(24_000_000)

		peer := f.DialOwner(session.Open{Device: "garage-zwave", Line: "115200n81"})
		defer peer.Close()
		if peer.Accept.Line != "115200n81" || len(port.Settings()) != 0 {
			t.Errorf("ACCEPT has %s and the port was set to %v, want 115200n81 and no change", peer.Accept.Line, port.Settings())
		}

		for _, test := range []struct {
			asked   string
			chip    uint32
			inForce string
		}{
			{"57600n81", 57553, "57600n81"},
			{"921600e71", 923076, "921600e71"},
			{"250000n81", 250000, "250000n81"},
			{"256000n81", 255319, "256000n81"}, // close to the previous rate, but must still be applied
			{"2500000n81", 2400000, "2400000n81"},
		} {
			before := len(peer.Told(session.KindFailed))
			peer.Control(session.Control{Kind: session.KindLine, Line: test.asked})
			if have := f.Device("garage-zwave").Line; have != test.inForce || port.Line().Baud != test.chip {
				t.Errorf("%s: the device shows %s and the chip has %v, want %s and %d baud", test.asked, have, port.Line(), test.inForce, test.chip)
			}
			failed := peer.Told(session.KindFailed)[before:]
			if refused := test.asked != test.inForce; refused != (len(failed) == 1) || refused && failed[0].Line != test.inForce {
				t.Errorf("%s: failures = %+v; want a refusal: %v, with line %s", test.asked, failed, refused, test.inForce)
			}
		}
	})
}
