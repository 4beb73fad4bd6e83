package agent_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// Both agents record an event for a change that happens right after startup, before their journals poll for the
// second time.
func TestEventsOfTheFirstSecond(t *testing.T) {
	for want, change := range map[client.EventKind]func(s *stick, shed *node){
		client.EventUnplugged: func(s *stick, _ *node) { s.plug("") },
		client.EventStopped:   func(_ *stick, shed *node) { shed.stop() },
	} {
		t.Run(string(want), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, s := newClusterFixture(t, meshtest.Link{Delay: time.Millisecond}), newStick()
				s.plug("shed")
				shed := f.start(s.node("shed", nil))
				desk := f.start(&node{name: "desk", join: []string{shed.addr.String()}})
				f.net.WaitFor(500*time.Millisecond, "the stick at the desk", desk.resolves("stick"))

				change(s, shed)
				time.Sleep(3 * time.Second)
				for _, n := range []*node{shed, desk} {
					events := slices.DeleteFunc(n.Events(0), func(e client.Event) bool { return e.Kind != want })
					if len(events) != 1 {
						t.Errorf("%s has the events %v, want one of the kind %s", n.name, kinds(n.Events(0)), want)
					}
				}
			})
		})
	}
}
