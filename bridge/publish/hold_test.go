package publish_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
)

// A device's registry entry shows a long hold time and whether the device is unplugged. The Kubernetes controller
// needs both for pod eviction.
func TestEntryForEviction(t *testing.T) {
	for hold, want := range map[time.Duration]uint32{0: 0, 5 * time.Minute: 0, time.Hour: 3600} {
		synctest.Test(t, func(t *testing.T) {
			rule := profile.Rule{Match: profile.Match{VID: "0658"}, Name: "stick", Hold: hold}
			f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)
			defer f.Close()
			if have := f.Device("stick").LongHold; have != want {
				t.Errorf("with hold %v the entry has %d s, want %d", hold, have, want)
			}
			f.Plug()
			<-time.After(time.Minute)
			if detail := f.Device("stick").Detail; !strings.HasPrefix(detail, "unplugged") {
				t.Errorf("detail without the stick = %q, want the prefix \"unplugged\"", detail)
			}
		})
	}
}
