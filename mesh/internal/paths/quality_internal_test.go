package paths

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/peering"
)

// Only members that check TRANSIT frames get the longer RenewAfter. A member running 0.2.0 would execute stale
// commands from a connection that survived an outage.
func TestOnlyMembersThatCheckTransitKeepAConnectionLonger(t *testing.T) {
	const ms = time.Millisecond
	updated, old := identity.NodeID{1}, identity.NodeID{2}
	for roundTrip, want := range map[time.Duration]time.Duration{ms: 303 * ms, 200 * ms: 900 * ms, 1700 * ms: 2700 * ms} {
		b := &base{cfg: Config{StreamRoundTrip: func(identity.NodeID) time.Duration { return roundTrip }}}
		p := &Quality{base: b, core: &core{base: b, peering: peering.New(nil), peers: map[identity.NodeID]*peer{updated: {checksTransit: true}, old: {}}}}
		if p.RenewAfter(updated) != want || p.RenewAfter(old) != 300*ms {
			t.Errorf("round trip %v: RenewAfter = %v for an updated member and %v for an old one, want %v and 300ms", roundTrip, p.RenewAfter(updated), p.RenewAfter(old), want)
		}
	}
}
