package publish_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

// TestReplacedAdapterIsReused: a replaced adapter comes back in another port, and later takes its replacement's port.
// It gets the name back only if no program has opened it under its new name.
func TestReplacedAdapterIsReused(t *testing.T) {
	old := bridgetest.USB("/dev/ttyUSB0", "0403", "6001", "A53X7K", "1-1")
	fresh := bridgetest.USB("/dev/ttyUSB1", "0403", "6001", "B77Q2M", "1-1")
	reused := bridgetest.USB("/dev/ttyUSB2", "0403", "6001", "A53X7K", "1-2")
	for title, test := range map[string]struct {
		open *session.Open
		want string
	}{
		"unused":  {nil, "garage-meter"},
		"written": {&session.Open{Device: "garage-meter-2"}, "garage-meter-2"},
		"read":    {&session.Open{Device: "garage-meter-2", ReadOnly: true}, "garage-meter-2"},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rule := profile.Rule{Match: profile.Match{VID: "0403"}, Name: "{{.Node}}-meter"}
				w := bridgetest.NewWorld(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, old)
				defer w.Close()
				plug := func(ports ...profile.Candidate) {
					w.Plug(ports...)
					time.Sleep(time.Minute)
				}
				plug(old)
				plug(fresh)
				plug(fresh, reused)
				if test.open != nil {
					w.DialOwner(*test.open).Close()
					time.Sleep(time.Minute)
				}
				plug(old)
				if got := w.Device(test.want).Hardware.Serial; got != reused.Hardware.Serial {
					t.Errorf("%s is the adapter %s, want the reused one; published: %q", test.want, got, w.Published())
				}
			})
		})
	}
}
