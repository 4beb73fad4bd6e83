package device_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

var (
	otherLine    = session.Control{Kind: session.KindLine, Line: "19200n81"}
	lastClose    = session.Control{Kind: session.KindModem, Mask: uint64(line.ModemOutputs), AtClose: true}
	nextJobWaits = session.Control{Kind: session.KindDone, Bits: session.DoneOthersWait}
)

// pausedPrinter is a device that has taken some bytes of a job, and then no more.
type pausedPrinter struct {
	peer *bridgetest.Peer
	port *bridgetest.Port
}

const heldBytes = 500

func startPausedPrinter(f *bridgetest.Fixture, settings string, taken int) pausedPrinter {
	p := pausedPrinter{peer: f.DialOwner(session.Open{Device: "board", Line: settings}), port: f.Port(bridgetest.Pinned.Path)}
	p.port.Pace()
	p.peer.Write(make([]byte, taken+heldBytes))
	synctest.Wait()
	if taken > 0 {
		_, _ = p.port.ToDevice.Read(make([]byte, taken))
	}
	return p
}

func (p pausedPrinter) held() int {
	synctest.Wait()
	n, _ := p.port.Queued()
	return n
}

// timeUntil returns how long it takes for a condition to hold, or 10 minutes.
func timeUntil(condition func() bool) time.Duration {
	began := time.Now()
	for !condition() && time.Since(began) < 10*time.Minute {
		time.Sleep(100 * time.Millisecond)
	}
	return time.Since(began)
}

// TestClosedProgramsBytesWaitForAPause checks how long the next program waits behind bytes that the device does not take.
func TestClosedProgramsBytesWaitForAPause(t *testing.T) {
	for _, test := range []struct {
		name, line  string
		rule        profile.Rule
		least, most time.Duration
	}{
		{"XON/XOFF", "9600n81/xonxoff", profile.Rule{}, 30 * time.Second, 32 * time.Second},
		{"RTS/CTS", "9600n81/rtscts", profile.Rule{}, 30 * time.Second, 32 * time.Second},
		{"no flow control", "9600n81", profile.Rule{}, time.Second, 2 * time.Second},
		{"max_stale", "9600n81/xonxoff", profile.Rule{MaxStale: time.Minute}, time.Second, 2 * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			withBoard(t, test.rule, func(t *testing.T, f *bridgetest.Fixture) {
				p := startPausedPrinter(f, test.line, 100)
				p.peer.Control(lastClose)
				p.peer.Control(nextJobWaits)

				if took := timeUntil(func() bool { return p.held() == 0 }); took < test.least || took > test.most {
					t.Errorf("the bytes were dropped after %v, want %v to %v", took, test.least, test.most)
				}
				if losses := p.peer.Told(session.KindLoss); len(losses) != 1 || losses[0].Lost != heldBytes {
					t.Errorf("the consumer was told of the losses %+v, want one of %d bytes", losses, heldBytes)
				}
			})
		})
	}
}

// TestDrainAtCloseKeepsTheDriversBytes lets a printer run out of paper. The next job waits for 30 s, and nothing is lost.
func TestDrainAtCloseKeepsTheDriversBytes(t *testing.T) {
	withBoard(t, profile.Rule{}, func(t *testing.T, f *bridgetest.Fixture) {
		p := startPausedPrinter(f, "9600n81/rtscts", 100)
		p.peer.Control(session.Control{Kind: session.KindModem})
		p.peer.Control(nextJobWaits)

		took := timeUntil(func() bool { return p.peer.Unconfirmed() == 0 })
		if held := p.held(); took < 30*time.Second || took > 32*time.Second || held != heldBytes {
			t.Errorf("the drain ended after %v with %d bytes in the driver, want 30 s and %d bytes", took, held, heldBytes)
		}
	})
}

// TestLineSettingsWaitForALaterPause changes the settings while the whole job is still in the driver.
func TestLineSettingsWaitForALaterPause(t *testing.T) {
	withBoard(t, profile.Rule{}, func(t *testing.T, f *bridgetest.Fixture) {
		p := startPausedPrinter(f, "9600n81/rtscts", 0)
		p.peer.Write(make([]byte, 2000))
		p.peer.Control(otherLine)
		time.Sleep(time.Second)
		_, _ = p.port.ToDevice.Read(make([]byte, 2000))

		time.Sleep(time.Minute)
		if now := p.port.Line(); now.Flow != line.FlowRTSCTS {
			t.Errorf("the settings are %v during the pause, want the old ones", now)
		}
	})
}

// TestLineSettingsWaitForAPause checks when new line settings overtake bytes that the device does not take.
func TestLineSettingsWaitForAPause(t *testing.T) {
	const never = 10 * time.Minute
	for _, test := range []struct {
		name, line  string
		rule        profile.Rule
		taken       int
		then        []session.Control
		least, most time.Duration
	}{
		{name: "a pause", line: "9600n81/xonxoff", taken: 100, least: never, most: never},
		{name: "a pause with RTS/CTS", line: "9600n81/rtscts", taken: 2000, least: never, most: never},
		{name: "CTS is not connected", line: "9600n81/rtscts", taken: 256, least: 6 * time.Second, most: 8 * time.Second},
		{name: "nothing was accepted", line: "9600n81/xonxoff", least: 6 * time.Second, most: 8 * time.Second},
		{name: "max_stale", line: "9600n81/xonxoff", rule: profile.Rule{MaxStale: time.Minute}, taken: 100, least: 6 * time.Second, most: 8 * time.Second},
		{name: "the next job", line: "9600n81/xonxoff", taken: 100, then: []session.Control{nextJobWaits}, least: 30 * time.Second, most: 32 * time.Second},
		{name: "a flush", line: "9600n81/xonxoff", taken: 100, then: []session.Control{{Kind: session.KindPurge, Bits: session.PurgeTransmit}}, most: time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			withBoard(t, test.rule, func(t *testing.T, f *bridgetest.Fixture) {
				p := startPausedPrinter(f, test.line, test.taken)
				for _, c := range append([]session.Control{otherLine}, test.then...) {
					p.peer.Control(c)
					synctest.Wait()
				}

				isApplied := func() bool { return p.port.Line().Baud == 19200 }
				if took := timeUntil(isApplied); took < test.least || took > test.most {
					t.Errorf("the settings were applied after %v, want %v to %v", took, test.least, test.most)
				}
				if test.least < never {
					return
				}

				if detail := f.Device("board").Detail; detail != registry.DetailLineWaits {
					t.Errorf("the device's detail is %q, want the wait", detail)
				}
				_, _ = p.port.ToDevice.Read(make([]byte, heldBytes))
				if took := timeUntil(isApplied); took > time.Second || f.Device("board").Detail != "" {
					t.Errorf("the settings were applied %v after the pause, with the detail %q; want at once, and none", took, f.Device("board").Detail)
				}
			})
		})
	}
}

// TestLineSettingsOfALaterSession checks that the paused job of an ended session delays new settings only briefly.
func TestLineSettingsOfALaterSession(t *testing.T) {
	for _, isTakeover := range []bool{true, false} {
		withBoard(t, profile.Rule{}, func(t *testing.T, f *bridgetest.Fixture) {
			p := startPausedPrinter(f, "9600n81/rtscts", 2000)
			if !isTakeover {
				p.peer.Close()
			}
			next, err := f.TryOwner(identity.NodeID{7}, session.Open{Device: "board", ID: session.ID{7}, Line: "9600n81/rtscts"})
			if err != nil {
				t.Fatal(err)
			}

			next.Control(otherLine)
			if took := timeUntil(func() bool { return p.port.Line().Baud == 19200 }); took > 8*time.Second {
				t.Errorf("takeover %v: the settings were applied after %v, want at most 8 s", isTakeover, took)
			}
		})
	}
}

// TestNextSessionRespectsAPause checks that only a takeover or a long pause drops what an ended session has left in the driver.
func TestNextSessionRespectsAPause(t *testing.T) {
	const settings = "9600n81/xonxoff"
	for _, test := range []struct {
		name       string
		isTakeover bool
		after      time.Duration
		wantHeld   int
	}{
		{name: "soon", after: 3 * time.Second, wantHeld: heldBytes},
		{name: "after 30 s", after: 31 * time.Second},
		{name: "a takeover", isTakeover: true, after: 3 * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			withBoard(t, profile.Rule{}, func(t *testing.T, f *bridgetest.Fixture) {
				p := startPausedPrinter(f, settings, 100)
				if test.isTakeover {
					p.peer.Control(otherLine)
				} else {
					p.peer.Close()
				}
				time.Sleep(test.after)

				began := time.Now()
				if _, err := f.TryOwner(identity.NodeID{7}, session.Open{Device: "board", ID: session.ID{7}, Line: settings}); err != nil {
					t.Fatal(err)
				}
				if took, held := time.Since(began), p.held(); took > 2*time.Second || held != test.wantHeld {
					t.Errorf("the session began after %v with %d bytes in the driver, want at most 2 s and %d bytes", took, held, test.wantHeld)
				}

				// The XON never comes, so the port must be restarted in the end.
				time.Sleep(max(0, 31*time.Second-test.after))
				set := p.port.Settings()
				if n := len(set); p.held() != 0 || n < 2 || set[n-2].Flow != line.FlowNone || set[n-1].String() != settings {
					t.Errorf("after 31 s, the driver has %d bytes and had the settings %v; want none, and flow control off and on again", p.held(), set)
				}
			})
		})
	}
}
