package peering

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// MaxRelays is the maximum number of relays that SetRelays keeps.
const MaxRelays = 3

// SetRelays sets the relays that this host uses, best first. It keeps only the first MaxRelays. Each
// relay must have a direct path, because a message may pass through at most one relay. Paths through
// relays that are not in the list are lost.
func (m *Machine) SetRelays(now time.Duration, relays []identity.NodeID) (effects []Effect) {
	m.relays = slices.Clone(relays[:min(len(relays), MaxRelays)])
	for _, p := range m.peers {
		if p.path.IsRelay() && !slices.Contains(relays, p.path.Via) {
			effects = append(effects, p.losePath(now)...)
			p.restartSearch(now)
			effects = append(effects, m.search(now, p)...)
			m.touched[p.id] = struct{}{}
		}
	}
	return effects
}

// SetHomeRelays sets a member's home relays, to which the member keeps paths open. These relays can
// reach the member even after a long silence, so they are tried before other relays.
func (m *Machine) SetHomeRelays(id identity.NodeID, relays []identity.NodeID) {
	m.ensurePeer(id).homeRelays = slices.Clone(relays)
}

// SetKeepalive sets the members whose paths we keep open through a NAT on our side. An idle path to such
// a member gets a probe every 25 s. The NAT may close the paths to all other members.
func (m *Machine) SetKeepalive(ids []identity.NodeID) {
	for id, p := range m.peers {
		if keepalive := slices.Contains(ids, id); keepalive != p.keepalive {
			p.keepalive = keepalive
			m.touched[id] = struct{}{}
		}
	}
}

// HasKeepalive reports whether SetKeepalive keeps the path to a member open.
func (m *Machine) HasKeepalive(id identity.NodeID) bool {
	p, ok := m.peers[id]
	return ok && p.keepalive
}

// RefreshNAT probes an idle direct path before data is sent to the member. Call it if there is a NAT
// between the two hosts. The NAT may have given us a different port while the path was idle. The probe
// tells the member the new port, without which its replies would not reach us.
//
// RefreshNAT does nothing if the path was probed within the last 25 s.
func (m *Machine) RefreshNAT(now time.Duration, id identity.NodeID) []Effect {
	p, ok := m.touch(id)
	if !ok || p.path.IsZero() {
		return nil
	}
	if p.path.IsRelay() || p.path.KubeSpan || now-p.lastPathProbe < keepaliveInterval {
		return nil
	}
	if p.pace == Metered && (p.inUse || p.keepalive) {
		return nil // pings or keepalives keep the NAT mapping alive
	}
	return []Effect{m.newProbe(now, p, p.path)}
}

// probeRelays sends a probe through each home relay of the member and each of our
// relays, except the one that the path uses.
func (m *Machine) probeRelays(now time.Duration, p *peer) []Effect {
	all := slices.Clone(p.homeRelays)
	for _, via := range m.relays {
		if !slices.Contains(all, via) {
			all = append(all, via)
		}
	}
	return m.probeVia(now, p, all)
}

// probeVia sends a probe to the member through each of the given relays. It skips the member itself, and
// the relay that the path uses.
func (m *Machine) probeVia(now time.Duration, p *peer, relays []identity.NodeID) (effects []Effect) {
	for _, via := range relays {
		if r := (Route{Via: via}); via != p.id && !r.same(p.path) {
			effects = append(effects, m.newProbe(now, p, r))
		}
	}
	return effects
}

// isFaster reports whether the path should move to the relay route r, on which a probe took roundTrip. r
// must be faster by at least a quarter and by at least 5 ms, so that the path does not alternate between
// two similar relays.
func (p *peer) isFaster(r Route, roundTrip time.Duration) bool {
	if !r.IsRelay() || !p.path.IsRelay() || p.suspicion != notSuspect {
		return false
	}
	margin := max(p.roundTrip/4, 5*time.Millisecond)
	return roundTrip < p.roundTrip-margin
}

// isStale reports whether a relayed path has been silent for so long that the NAT mappings on our side
// and on the member's side may have expired.
func (p *peer) isStale(now time.Duration) bool {
	return p.path.IsRelay() && now-max(p.lastReceived, p.lastResponse) >= keepaliveInterval
}
