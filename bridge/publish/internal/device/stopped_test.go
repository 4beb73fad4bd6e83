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

// TestStoppedPort closes a session whose bytes are blocked by an XOFF. With max_stale, the next session must discard
// those bytes at once, unless the device is still reading them.
func TestStoppedPort(t *testing.T) {
	for _, test := range []struct {
		name  string
		takes int
		want  string
	}{
		{"nothing is taken", 0, "LOCK"},
		{"slowly taken", 1, "NLOCK LOCK"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rule := profile.Rule{Match: profile.Match{VID: "0658"}, MaxStale: time.Minute}
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)
				defer f.Close()
				open := session.Open{Device: "garage-zwave", Take: session.TakeNormal, Line: "115200n81/xonxoff"}
				first := f.DialOwner(open)
				first.Write([]byte("UNLOCK "))
				synctest.Wait()
				first.Close()

				port := f.Port(bridgetest.Zwave.Path)
				f.Running.Go(func() {
					time.Sleep(100 * time.Millisecond)
					if _, err := bridgetest.ReadExactly(bridgetest.ReadFunc(port.ToDevice.Read), test.takes); err != nil {
						t.Error(err)
					}
				})

				second := f.DialOwner(open)
				second.Write([]byte("LOCK"))
				synctest.Wait()
				have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(port.ToDevice.Read), port.ToDevice.Len())
				if err != nil || string(have) != test.want {
					t.Errorf("the device got %q, %v; want %q", have, err, test.want)
				}

				var set []string
				for _, s := range port.Settings() {
					set = append(set, s.String())
				}
				if n := len(set); n < 2 || set[n-2] != "115200n81" || set[n-1] != open.Line {
					t.Errorf("line settings were %q; want flow control off and on again", set)
				}
				second.Close()
			})
		})
	}
}
