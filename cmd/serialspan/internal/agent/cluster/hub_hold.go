package cluster

import (
	"cmp"
	"maps"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// hubReopenTime is how long a hub's programs have after its return to open their devices again.
	hubReopenTime = 30 * time.Second
	// maxHubHold is the longest time for which a device stays published as a hub has left it.
	maxHubHold = 10 * time.Minute
	// hubCheckInterval is how often to call hubHold.lasts while it returns true.
	hubCheckInterval = 5 * time.Second
)

// hubHold keeps one device published as in use while the hub that has used it restarts. Otherwise each site would learn
// that every device has become free, and then that it is in use again.
type hubHold struct {
	sessions []Session // the sessions that were open when the device was last published

	hub                 identity.NodeID // the consumer of one of those sessions that was away, or zero
	firstAway, lastAway time.Time
}

// lasts reports whether the device stays published as it is, given the sessions that are open now. The hold ends as soon
// as any other consumer opens or closes the device.
func (h *hubHold) lasts(now time.Time, open []Session, isHubAway func(identity.NodeID) bool) bool {
	for _, s := range h.sessions {
		if isHubAway(s.Consumer) {
			h.hub = s.Consumer
			h.firstAway = cmp.Or(h.firstAway, now)
			h.lastAway = now
		}
	}

	isInTime := now.Sub(h.lastAway) < hubReopenTime && now.Sub(h.firstAway) < maxHubHold
	return isInTime && maps.Equal(h.ofOthers(h.sessions), h.ofOthers(open))
}

// ofOthers returns the sessions of all consumers but the hub.
func (h *hubHold) ofOthers(all []Session) map[session.ID]bool {
	others := map[session.ID]bool{}
	for _, s := range all {
		if s.Consumer != h.hub {
			others[s.ID] = true
		}
	}
	return others
}
