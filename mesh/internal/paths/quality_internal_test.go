package paths

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/peering"
)

// RenewAfter grows with the round trip, once a probe has arrived from the member.
func TestRenewAfter(t *testing.T) {
	const ms = time.Millisecond
	heard, silent := identity.NodeID{1}, identity.NodeID{2}
	for roundTrip, want := range map[time.Duration]time.Duration{ms: 303 * ms, 200 * ms: 900 * ms, 1700 * ms: 2700 * ms} {
		b := &base{cfg: Config{StreamRoundTrip: func(identity.NodeID) time.Duration { return roundTrip }}}
		p := &Quality{base: b, core: &core{base: b, peering: peering.New(nil), peers: map[identity.NodeID]*peer{heard: {lastProbe: 1}, silent: {}}}}
		if p.RenewAfter(heard) != want || p.RenewAfter(silent) != 300*ms {
			t.Errorf("round trip %v: RenewAfter = %v after a probe and %v before, want %v and 300ms", roundTrip, p.RenewAfter(heard), p.RenewAfter(silent), want)
		}
	}
}
