package paths

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/peering"
)

func TestProbesShowAQueue(t *testing.T) {
	const ms = time.Millisecond
	var q probedQueue
	var now time.Duration
	for _, c := range []struct {
		name      string
		relay     byte
		probes    int
		roundTrip time.Duration
		want      bool
	}{
		{"a LAN", 2, 1, ms, false},
		{"a busy host on it", 2, 1, 900 * ms, false},
		{"its stall delays a second probe", 2, 1, 700 * ms, false},
		{"a slow route", 3, 1, 600 * ms, false},
		{"jitter", 3, 1, 700 * ms, false},
		{"a queue", 3, 1, 900 * ms, true},
		{"it has drained", 3, 4, 600 * ms, false},
		{"a queue again", 3, 1, 900 * ms, true},
		{"late probes go on", 3, 5, 900 * ms, false},
		{"they have ended", 3, 4, 600 * ms, false},
		{"another route", 4, 1, 900 * ms, false},
		{"that route has become longer", 4, 30, 1200 * ms, false},
		{"a queue on it", 4, 1, 1500 * ms, true},
	} {
		for range c.probes {
			now += fullFor
			q.note(now, peering.Route{Via: identity.NodeID{c.relay}}, c.roundTrip)
		}
		if got := now < q.jam.until; got != c.want {
			t.Errorf("%s: a queue is found: %v", c.name, got)
		}
	}
}

func TestOneStallOnALANIsNoQueue(t *testing.T) {
	const ms = time.Millisecond
	route := peering.Route{Via: identity.NodeID{2}}
	for _, lan := range []time.Duration{ms, 2 * ms, 9 * ms} {
		var q probedQueue
		q.note(time.Second, route, lan)
		for _, late := range []time.Duration{700 * ms, 450 * ms, 200 * ms, 200 * ms, 200 * ms} {
			q.note(time.Minute, route, late)
		}
		if q.jam.until != 0 {
			t.Errorf("a queue is found on a LAN of %v", lan)
		}
	}
}
