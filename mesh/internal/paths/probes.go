package paths

import (
	"math"
	"net/netip"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/plane"
	"github.com/serialspan/serialspan/mesh/internal/probe"
	"github.com/serialspan/serialspan/mesh/internal/quota"
	"github.com/serialspan/serialspan/mesh/internal/websocket"
	"github.com/serialspan/serialspan/mesh/peering"
)

// handleProbe opens a probe. It reports whether it came from a member.
func (p *Paths) handleProbe(d *datagram) (ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	sender, _ := probe.SenderIn(d.buf[:d.n])
	id, known := p.holders[sender]
	if !known {
		p.strangers.Add(1)
		return false
	}
	keys := p.probeKeys(id)
	if keys == nil {
		return false
	}
	opened, err := keys.Open(d.buf[:d.n])
	if err != nil {
		p.strangers.Add(1)
		return false
	}
	p.verify(id)
	if !p.usePeer(id) || !p.proveRoute(id, d.route) {
		return true
	}
	p.plane.SetNumbered(id, opened.Numbers)
	p.takeAbilities(id, d.route, opened)
	p.classify(id, &d.route)
	switch {
	case p.takeTrial(id, d, opened):
	case opened.Kind == probe.Request && d.size <= probe.Len && !p.peers[id].answers.allow(p.now(), d.route):
	case opened.Kind == probe.Request:
		if p.mayRepeat(id) { // without a report there are no repeats
			p.plane.SetLoss(id, float64(opened.Lost)/256)
		}
		if opened.Unheard {
			p.apply(p.peering.Unheard(p.now(), id, d.route))
		}
		p.apply(p.peering.Request(p.now(), id, d.route, opened.Token, opened.Initiate))
		p.askForProof(id, d.route)
	case opened.Kind == probe.Answer && p.provesKubeSpan(id, d.route, opened.Seen):
		p.takeAnswer(id, d.route, opened)
	}
	return true
}

// takeAnswer takes the answer to a probe of ours; mu is held.
func (p *Paths) takeAnswer(id identity.NodeID, r peering.Route, answer probe.Probe) {
	p.tunnel.Answered(id)
	p.apply(p.peering.Answer(p.now(), id, r, answer.Token))
	status := p.peering.Status(id)
	p.tunnel.SetRoundTrip(id, status.Latest)
	p.plane.SetRoundTrip(id, status.Latest)
	for waiting := range p.waiting {
		select {
		case waiting <- struct{}{}:
		default:
		}
	}
	member := p.peers[id]
	if r.Via == status.Route.Via && r.Remote == status.Route.Remote { // other routes are not measured
		member.queue.note(p.now(), status.Route, status.Latest)
	}
	if r.IsRelay() {
		p.takeRelayedAnswer(id, r.Via, answer.Seen)
	} else if !r.KubeSpan {
		p.seenAt(answer.Seen)
		across := p.isAcrossRouter(answer.Seen)
		if r.IsWebSocket() {
			across = websocket.IsDialled(r.Remote) // then the member may be our home relay
		}
		p.relaysChanged = p.relaysChanged || across != member.acrossRouter
		member.acrossRouter = across
	}
	member.skew = time.Duration(answer.Wall-p.cfg.Wall().UnixNano()) + status.RoundTrip/2
	member.skewKnown = true
}

// probeKeys returns the keys for probes to and from a member, nil if there can be none;
// mu is held.
func (p *Paths) probeKeys(id identity.NodeID) *probe.Pair {
	member := p.peers[id]
	if member == nil || id == p.cfg.Self {
		return nil
	}
	if member.probes == nil {
		keys, err := probe.NewPair(p.private, member.key)
		if err != nil {
			p.log.Debug("member has an unusable key", "node", id.Short(), "err", err)
			return nil
		}
		member.probes = keys
	}
	return member.probes
}

// answerTo returns the answer to a probe that came by r; mu is held.
func (p *Paths) answerTo(token uint64, r peering.Route) probe.Probe {
	return probe.Probe{Kind: probe.Answer, Token: token, Seen: p.seenBy(r), Wall: p.cfg.Wall().UnixNano()}
}

// sendProbe sends a probe as a datagram of at least size bytes; mu is held.
func (p *Paths) sendProbe(id identity.NodeID, r peering.Route, pr probe.Probe, size int) {
	keys := p.probeKeys(id)
	if keys == nil {
		return
	}
	if r.KubeSpan {
		size = max(size, kubeSpanProbe)
	}
	pr.Numbers, pr.Halves, pr.Rests, pr.Stamps, pr.Near = true, true, true, true, p.isNear(r)
	if lost, _ := p.plane.Loss(id); p.mayRepeat(id) {
		pr.Lost = uint8(min(255, math.Round(256*lost)))
	}
	data := probe.Pad(keys.Seal(pr), size)
	// Whether it could be sent does not matter: it may get lost anyway.
	if r.IsRelay() {
		p.usePeer(r.Via)
		_ = p.tunnel.TryRelay(r.Via, byte(plane.Relay), id, data)
	} else {
		_ = p.cfg.Socket.WriteTo(data, r.Remote, r.Local)
	}
}

// mayRepeat reports whether small packets may be repeated on the path to a member; mu is held. TCP
// loses nothing, and repeats would only fill its buffer.
func (p *Paths) mayRepeat(id identity.NodeID) bool {
	return !p.isMetered(id) && !p.crossesWebSocket(id) && !p.isFull(id)
}

// reportLoss tells members with a busy session, by a probe, how many of their datagrams get
// lost on the way to us.
func (p *Paths) reportLoss() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id := range p.openStreams {
		if lost, _ := p.plane.Loss(id); lost > 0 && p.plane.TakeBusy(id) && p.mayRepeat(id) {
			p.apply(p.peering.ProbeOnce(p.now(), id))
		}
	}
}

// How many bytes may go to addresses that only a record or a beacon names: to one of
// them, and to all. Anybody could have named somebody else's address.
const (
	oneBurst, oneRate = 8 << 10, 32
	allBurst, allRate = 128 << 10, 1 << 10
	// maxCounted bounds the addresses that are counted.
	maxCounted = 1024
)

// budget counts what goes to addresses from which no member was heard.
type budget struct {
	all quota.Quota
	one map[netip.Addr]*quota.Quota
}

// allow reports whether size bytes may go to an address now. If so, it counts them.
func (b *budget) allow(now time.Duration, to netip.Addr, size int) bool {
	one := b.one[to]
	if one == nil {
		if b.one == nil || len(b.one) >= maxCounted {
			b.one = make(map[netip.Addr]*quota.Quota)
		}
		one = &quota.Quota{}
		b.one[to] = one
	}
	n := float64(size)
	return one.Take(now, n, oneRate, oneBurst) && b.all.Take(now, n, allRate, allBurst)
}

// MayTry reports whether size bytes may go now to an address from which no member was
// heard. If so, it counts them.
func (p *Paths) MayTry(to netip.Addr, size int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.budget.allow(p.now(), to, size)
}
