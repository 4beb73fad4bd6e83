package device_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

// readAll lets the device read until nothing has come for a second, and returns the number of bytes.
func readAll(port *bridgetest.Port) (n int) {
	for time.Sleep(time.Second); port.ToDevice.Len() > 0; time.Sleep(time.Second) {
		got, _ := bridgetest.ReadExactly(port.ToDevice, port.ToDevice.Len())
		n += len(got)
	}
	return n
}

// A program writes before and while its device is unplugged. The driver has room for 4096 bytes.
func TestPendingOutputAfterAReplug(t *testing.T) {
	const s = time.Second
	for name, test := range map[string]struct {
		kind           string
		before, during int  // bytes that the program writes
		isRead         bool // the device reads the first bytes before it is unplugged
		hidesQueue     bool // the driver does not count its bytes
		staysOpen      bool
		away           time.Duration
		want, wantLost int // bytes on the new port, and in gaps
	}{
		"a spooled job":                     {before: 20000, away: 2 * s, wantLost: 20000},
		"a driver that counts nothing":      {before: 20000, hidesQueue: true, away: 2 * s, wantLost: 20000},
		"that driver has sent everything":   {before: 20000, hidesQueue: true, isRead: true, during: 50, away: 2 * s, want: 50},
		"the rest is written meanwhile":     {before: 100, during: 50, away: 2 * s, wantLost: 150},
		"nothing was lost":                  {before: 100, isRead: true, during: 50, away: 2 * s, want: 50},
		"nothing was written before":        {during: 50, away: 100 * s, want: 50},
		"the program can still react":       {before: 100, during: 50, staysOpen: true, away: 2 * s, want: 50, wantLost: 100},
		"a printer is off for 16 s":         {kind: "printer", during: 50, away: 16 * s, wantLost: 50},
		"a printer is off for 12 s":         {kind: "printer", during: 50, away: 12 * s, want: 50},
		"a printer's program is still open": {kind: "printer", during: 50, staysOpen: true, away: 100 * s, want: 50},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rule := profile.Rule{Match: profile.Match{VID: bridgetest.Pinned.Hardware.VID}, Name: "lab", Kind: test.kind, Hold: time.Hour}
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Pinned)
				defer f.Close()
				program := f.DialOwner(session.Open{Device: "lab"})

				if test.hidesQueue {
					f.Port(bridgetest.Pinned.Path).HideQueue()
				}
				program.Write(make([]byte, test.before))
				if port := f.Port(bridgetest.Pinned.Path); test.isRead {
					readAll(port)
				}
				time.Sleep(s)
				f.Unplug()
				synctest.Wait()
				program.Write(make([]byte, test.during))
				if !test.staysOpen {
					program.Control(session.Control{Kind: session.KindDone})
				}

				time.Sleep(test.away)
				f.Plug(bridgetest.Pinned)
				time.Sleep(5 * s)
				if got, lost := readAll(f.Port(bridgetest.Pinned.Path)), int(f.Only().Lost); got != test.want || lost != test.wantLost {
					t.Errorf("the new port got %d bytes, and %d count as lost, want %d and %d", got, lost, test.want, test.wantLost)
				}
			})
		})
	}
}

func TestPresenceOfAStick(t *testing.T) {
	for name, isOpened := range map[string]bool{"its port is open": true, "its port was never opened": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
				defer f.Close()
				present := func() time.Duration {
					return time.Duration(f.DialOwner(session.Open{Device: "garage-zwave"}).Accept.PresentMillis) * time.Millisecond
				}

				time.Sleep(time.Minute)
				if isOpened {
					if got := present(); got < 59*time.Second {
						t.Errorf("the stick has been present for %v, want a minute", got)
					}
				}
				f.Unplug()
				time.Sleep(5 * time.Second)
				f.Plug(bridgetest.Zwave)
				time.Sleep(20 * time.Second)
				if got := present(); got < 15*time.Second || got > 20*time.Second {
					t.Errorf("after a replug, the stick has been present for %v, want 15 to 20 s", got)
				}
			})
		})
	}
}
