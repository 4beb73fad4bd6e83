package contact

import (
	"context"
	"net/netip"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/chans"
	"github.com/serialspan/serialspan/mesh/internal/topology"
)

// These are the pauses between attempts to reach forgotten members. They are long because the attempts never
// end, and most forgotten members never return.
const (
	forgottenAlonePause = time.Minute
	// forgottenPause applies while another member is alive. That member may be cut off together with this
	// host.
	forgottenPause = 10 * time.Minute
	// forgottenRelayedPause applies while a hub responds, or Paths.Self.LeavesSearchToRelay holds.
	forgottenRelayedPause = 6 * time.Hour
)

// forgottenLoop tries the addresses of Config.Forgotten at the start, and then slowly until ctx ends.
func (c *Contact) forgottenLoop(ctx context.Context) {
	for {
		c.try(c.forgottenAddresses())
		for tried := c.now(); c.now()-tried < c.pauseForForgotten(); {
			if !chans.Sleep(ctx, forgottenAlonePause) {
				return
			}
		}
	}
}

func (c *Contact) pauseForForgotten() time.Duration {
	switch view := c.cfg.Paths.Hubs.View(); {
	case len(c.cfg.Alive()) == 0:
		return forgottenAlonePause
	case view.IsFollower() && view.Uplink == topology.Connected, c.cfg.Paths.Self.LeavesSearchToRelay():
		return forgottenRelayedPause
	}
	return forgottenPause
}

// forgottenAddresses returns the addresses of the forgotten members, and starts connecting to their
// WebSockets. Each member gets an equal share of maxTries.
func (c *Contact) forgottenAddresses() (targets []netip.AddrPort) {
	forgotten, alive := c.cfg.Forgotten(), c.cfg.Alive()
	for _, s := range forgotten {
		record := s.Record()
		var addrs []netip.AddrPort
		if record.WebSocket != "" {
			addrs = append(addrs, c.cfg.Paths.WebSocketHosts.DialWebSocket(record.WebSocket))
		}
		for _, addr := range guestAddrs(record.Endpoints) {
			if !c.cfg.Paths.IsAt(addr, alive) { // otherwise a new member has taken over the address
				addrs = append(addrs, addr)
			}
		}
		targets = append(targets, addrs[:min(len(addrs), maxTries/len(forgotten))]...)
	}
	return targets
}
