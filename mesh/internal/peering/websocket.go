package peering

import (
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// webSocketPrefix contains the placeholder addresses that identify WebSockets. They are multicast
// addresses, so they never appear in a member's record or as the source of a UDP datagram.
var webSocketPrefix = netip.MustParsePrefix("ff00::/16")

// maxWebSocketGap replaces maxUpgradeGap for a WebSocket path that leads to a home relay or carries a
// session.
const maxWebSocketGap = 10 * time.Second

// IsWebSocket reports whether r leads through a WebSocket to the member. Remote is then only a
// placeholder that identifies the WebSocket.
func (r Route) IsWebSocket() bool { return webSocketPrefix.Contains(r.Remote.Addr()) }

// IsWanted reports whether this host needs a path to the member.
func (m *Machine) IsWanted(now time.Duration, id identity.NodeID) bool {
	p, ok := m.peers[id]
	return ok && p.isWanted(now)
}

// IsWantedAsRelay reports whether this host needs the member id as a relay. It does if the path to a
// different member leads through id, or if it is searching for a member that has id as a home relay.
func (m *Machine) IsWantedAsRelay(now time.Duration, id identity.NodeID) bool {
	for _, p := range m.peers {
		if p.path.Via == id {
			return true
		}
		if p.path.IsZero() && p.isWanted(now) && slices.Contains(p.homeRelays, id) {
			return true
		}
	}
	return false
}

// ProbeBetter probes r now, if it is of a better kind than the path to a member.
func (m *Machine) ProbeBetter(now time.Duration, id identity.NodeID, r Route) []Effect {
	p, ok := m.touch(id)
	if !ok || p.path.IsZero() || !r.better(p.path) {
		return nil
	}
	return []Effect{m.newProbe(now, p, r)}
}

// ProbeRelays sends a probe to a member through each relay that a search would try.
func (m *Machine) ProbeRelays(now time.Duration, id identity.NodeID) []Effect {
	p, ok := m.touch(id)
	if !ok {
		return nil
	}
	return m.probeRelays(now, p)
}

// RemoveAddress removes the address of a closed WebSocket from all members. A path to that address is
// lost.
func (m *Machine) RemoveAddress(now time.Duration, addr netip.AddrPort) (effects []Effect) {
	for id, p := range m.peers {
		p.candidates = slices.DeleteFunc(p.candidates, func(c candidate) bool { return c.route.Remote == addr })
		if p.path.Remote != addr {
			continue
		}
		last := now // the path worked until now
		if p.suspicion != notSuspect {
			last = max(p.lastReceived, p.since)
		}
		effects = append(effects, p.losePath(last)...)
		p.restartSearch(now)
		effects = append(effects, m.search(now, p)...)
		m.touched[id] = struct{}{}
	}
	return effects
}

// scheduleUpgradesVia makes the next Tick probe better routes to all members whose path leads through
// relay. It is called when UDP reaches the relay again, because UDP may then reach those members too.
func (m *Machine) scheduleUpgradesVia(now time.Duration, relay identity.NodeID) {
	for id, p := range m.peers {
		if p.path.Via == relay {
			p.scheduleUpgrade(now)
			m.touched[id] = struct{}{}
		}
	}
}
