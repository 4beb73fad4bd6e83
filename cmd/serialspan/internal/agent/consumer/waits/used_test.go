package waits_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestUseOutlastsTheStreamByAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := waits.New()
		after := func(wait time.Duration, want bool) {
			t.Helper()
			time.Sleep(wait)
			if used := tracker.Used(); used[waits.Device{Owner: identity.NodeID{1}, Name: "lock"}] != want {
				t.Errorf("used: %v, want the lock: %v", used, want)
			}
		}
		after(0, false)
		o, _, _ := begin(t, tracker, "", "9600n81")
		after(time.Hour, true)
		o.Close()
		after(time.Minute, true)
		after(time.Second, false)
	})
}
