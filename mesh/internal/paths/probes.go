package paths

import (
	"net/netip"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
	"github.com/serialspan/serialspan/mesh/internal/probe"
	"github.com/serialspan/serialspan/mesh/internal/websocket"
	"github.com/serialspan/serialspan/mesh/peering"
)

// handleProbe opens a probe. It reports whether it came from a member.
func (p *Paths) handleProbe(d *datagram) (ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	sender, _ := probe.SenderIn(d.buf[:d.n])
	id, known := p.core.keyHolders[sender]
	if !known {
		p.junk.Add(1)
		return false
	}
	keys := p.core.probeKeys(id)
	if keys == nil {
		return false
	}
	opened, err := keys.Open(d.buf[:d.n])
	if err != nil {
		p.junk.Add(1)
		return false
	}
	p.core.verify(id)
	if !p.core.ensureTunnelPeer(id) || !p.WebSocketHosts.proveRoute(id, d.route) {
		return true
	}
	p.core.plane.SetNumbered(id, opened.Numbers)
	p.recordFeatures(id, d.route, opened)
	p.KubeSpan.classify(id, &d.route)
	switch {
	case p.sizes.handleTrialProbe(id, d, opened):
	case opened.Kind == probe.Request:
		if p.core.mayRepeat(id) { // without a report there are no repeats
			p.core.plane.SetLoss(id, float64(opened.Lost)/256)
		}
		if opened.Unheard {
			p.core.apply(p.core.peering.Unheard(p.now(), id, d.route))
		}
		p.core.apply(p.core.peering.Request(p.now(), id, d.route, opened.Token, opened.Initiate))
		p.requestKubeSpanProof(id, d.route)
	case opened.Kind == probe.Answer && p.provesKubeSpan(id, d.route, opened.Seen):
		p.handleResponse(id, d.route, opened)
	}
	return true
}

// handleResponse takes the answer to a probe of ours; mu is held.
func (p *Paths) handleResponse(id identity.NodeID, r peering.Route, response probe.Probe) {
	p.core.tunnel.Answered(id)
	p.core.apply(p.core.peering.Answer(p.now(), id, r, response.Token))
	status := p.core.peering.Status(id)
	p.core.tunnel.SetRoundTrip(id, status.Latest)
	p.core.plane.SetRoundTrip(id, status.Latest)
	for waiter := range p.askWaiters {
		chans.Signal(waiter)
	}
	member := p.core.peers[id]
	if r.IsRelay() {
		p.WebSocketHosts.handleRelayedResponse(id, r.Via, response.Seen)
	} else if !r.KubeSpan {
		p.Self.addObserved(response.Seen)
		across := p.Self.isAcrossNAT(response.Seen)
		if r.IsWebSocket() {
			across = websocket.IsDialled(r.Remote) // then the member may be our home relay
		}
		p.relaysChanged = p.relaysChanged || across != member.isAcrossNAT
		member.isAcrossNAT = across
	}
	member.skew = time.Duration(response.Wall-p.cfg.Wall().UnixNano()) + status.RoundTrip/2
	member.skewKnown = true
}

// reportLoss tells members with a busy session, by a probe, how many of their datagrams get
// lost on the way to us.
func (p *Paths) reportLoss() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id := range p.core.openStreams {
		lost, _ := p.core.plane.Loss(id)
		if lost > 0 && p.core.plane.TakeBusy(id) && p.core.mayRepeat(id) {
			p.core.apply(p.core.peering.ProbeOnce(p.now(), id))
		}
	}
}

// MayTry reports whether size bytes may go now to an address from which no member was
// heard. If so, it counts them.
func (p *Paths) MayTry(to netip.Addr, size int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core.budget.allow(p.now(), to, size)
}

// recordFeatures notes the features that a member announces in a probe; mu is held.
func (p *Paths) recordFeatures(id identity.NodeID, route peering.Route, opened probe.Probe) {
	member := p.core.peers[id]
	member.noteNear(route, opened.Near)
	member.lastProbe = p.now()
	member.supportsHalves = opened.Halves
	member.supportsResting = opened.Rests
	member.supportsStamps = opened.Stamps
	p.core.setPace(id)
	if r := p.core.peering.Status(id).Route; !r.IsZero() {
		p.core.tunnel.SetHalves(id, p.core.shouldSplit(id, r)) // the MTU of a link may have changed
	}
}

// provesKubeSpan reports whether the answer to a probe counts. On a route through our KubeSpan, it counts
// only if the member saw us at our KubeSpan address: a forwarded request would show another one. From then
// on we accept bare datagrams from the route's address as the member's. We do so even if its record does
// not name the address yet, because the new record may come in these datagrams. mu is held.
func (p *Paths) provesKubeSpan(id identity.NodeID, r peering.Route, seen netip.AddrPort) bool {
	own := netip.AddrPortFrom(p.KubeSpan.state.Load().Address, p.cfg.Socket.LocalAddr().Port())
	if seen == own && p.KubeSpan.contains(r.Remote.Addr()) {
		p.core.tunnel.SetKubeSpanAddr(id, r.Remote)
	} else if r.KubeSpan {
		p.junk.Add(1)
		return false
	}
	return true
}

// requestKubeSpanProof probes a member whose request came from an address in our KubeSpan that it has not
// proved. Our answer tells the member that the route works, but we drop its bare datagrams until
// it has answered a probe of ours. mu is held.
func (p *Paths) requestKubeSpanProof(id identity.NodeID, r peering.Route) {
	if p.KubeSpan.contains(r.Remote.Addr()) && !p.core.tunnel.HasKubeSpanAddr(id, r.Remote) {
		p.core.apply(p.core.peering.ProbeBack(p.now(), id, r))
	}
}
