package cluster

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

func TestOnlyTheNewsOfADistantOpenWaits(t *testing.T) {
	near, far := identity.NodeID{1}, identity.NodeID{2}
	free := registry.Device{Name: "lock"}
	usedBy := func(user identity.NodeID, line string) registry.Device {
		return registry.Device{Name: "lock", State: registry.StateInUse, User: user, Line: line}
	}
	for name, test := range map[string]struct {
		steps []registry.Device // 1.5 s apart
		want  []string
	}{
		"a long session":    {[]registry.Device{usedBy(far, ""), usedBy(far, "9600n81"), free}, []string{"2s in-use 9600n81", "3s available "}},
		"a short session":   {[]registry.Device{usedBy(far, ""), free}, nil},
		"a user on the LAN": {[]registry.Device{usedBy(near, ""), free}, []string{"0s in-use ", "1.5s available "}},
		"unplugged":         {[]registry.Device{usedBy(far, ""), {Name: "lock", State: registry.StateAway}}, []string{"1.5s away "}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var news []string
			began, last := time.Now(), free
			u := useNews{
				roundTrip: func(id identity.NodeID) time.Duration { return map[identity.NodeID]time.Duration{far: nearTrip}[id] },
				publish: func(all []registry.Device) {
					if d := all[0]; d.State != last.State || d.Line != last.Line {
						news, last = append(news, fmt.Sprintf("%v %v %s", time.Since(began), d.State, d.Line)), d
					}
				},
			}
			u.set([]registry.Device{free})
			for _, d := range test.steps {
				u.set([]registry.Device{d})
				time.Sleep(1500 * time.Millisecond)
			}
			time.Sleep(time.Minute)
			if u.close(); !slices.Equal(news, test.want) {
				t.Errorf("%s: %q, want %q", name, news, test.want)
			}
		})
	}
}
