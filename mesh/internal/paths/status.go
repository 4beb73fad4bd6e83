package paths

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
	"github.com/serialspan/serialspan/mesh/internal/websocket"
	"github.com/serialspan/serialspan/mesh/peering"
)

// Status is what this node knows of how to reach a member.
type Status struct {
	Route     peering.Route // zero: there is no path
	Path      string        // "kubespan", "direct", "websocket", "via NAME", or empty: no path
	Endpoint  string        // where datagrams go, for people; empty: no path, a relay, or a WebSocket that it has dialled
	RoundTrip time.Duration // smoothed; 0: not measured
	Latest    time.Duration // see Quality.RoundTrip
	Heard     time.Duration // since data last came from it; negative: never
	Lost      Loss
	Skew      time.Duration // how far its wall clock is ahead of ours, for people
	SkewKnown bool
	// Verified: the member has shown to this node that it holds the key in its record.
	Verified bool
	Distant  bool // see topology.View.IsDistant
	InUse    bool // a stream with it is open
	// WebSocketErr says why a WebSocket that is needed with it can't be opened.
	WebSocketErr error
	// TooOld: its probes show a version that neither joins halves nor lets a session rest.
	TooOld bool
}

// Loss is which shares of the latest datagrams, up to a thousand, were lost on the way to a
// member and from it. To is known while a session with it is in use.
type Loss struct{ To, From float64 }

// Status returns what this node knows of how to reach a member.
func (p *Paths) Status(id identity.NodeID) Status {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.status(id)
}

// status is Status with mu held.
func (p *Paths) status(id identity.NodeID) Status {
	path := p.core.peering.Status(id)
	s := Status{
		Route:        path.Route,
		RoundTrip:    path.RoundTrip,
		Latest:       p.core.roundTrip(id),
		Heard:        -1,
		InUse:        p.core.openStreams[id] > 0,
		WebSocketErr: p.WebSocketHosts.hostErr(id),
	}
	switch {
	case s.Route.IsRelay():
		s.Path = "via " + p.cfg.Roster.NameOf(s.Route.Via)
	case s.Route.KubeSpan:
		s.Path = "kubespan"
		s.Endpoint = s.Route.String()
	case s.Route.IsWebSocket():
		s.Path = "websocket"
		if websocket.IsDialled(s.Route.Remote) { // the source of an accepted one is mostly a proxy
			s.Endpoint = p.WebSocketHosts.Describe(s.Route.Remote)
		}
	case !s.Route.IsZero():
		s.Path = "direct"
		s.Endpoint = s.Route.String()
	}
	s.Distant = p.Hubs.View().IsDistant(id)
	s.Lost.From, s.Lost.To = p.core.plane.Loss(id)
	if _, heard := p.core.tunnel.Activity(id); heard > 0 {
		s.Heard = p.now() - heard
	}
	if member := p.core.peers[id]; member != nil {
		s.Skew = member.skew
		s.SkewKnown = member.skewKnown
		s.Verified = member.verified
		s.TooOld = member.lastProbe > 0 && !(member.supportsHalves && member.supportsResting)
	}
	return s
}

// Counters count datagrams since the start.
type Counters struct {
	Peers int // members that are peers of the tunnel now

	Strangers     uint64 // opened with none of our keys, or of no known kind
	Dropped       uint64 // probes and join messages that came too fast
	PlaneDropped  uint64 // QUIC and gossip that came faster than it was read
	NoRoute       uint64 // for members without a path
	SendErrors    uint64 // refused by the socket
	WebSocketFull uint64 // for which a WebSocket had no room
	BareRefused   uint64 // KubeSpan's datagrams by another interface, or to another address
	BareUnknown   uint64 // KubeSpan's datagrams from addresses of no known member
	CookiesMet    uint64 // handshakes in which our WireGuard wanted a cookie without need

	// Messages that members asked us to pass on.
	RelayPassed  uint64
	RelayLimited uint64 // more than one member may send another
	RelayRefused uint64 // we do not pass on, or they are for nobody
}

// Counters returns the counters.
func (p *Paths) Counters() Counters {
	slow, unknown := p.core.plane.Dropped()
	t := p.core.tunnel.Stats()
	return Counters{
		Peers:     len(p.core.tunnel.Peers()),
		Strangers: p.junk.Load() + t.Strangers.Load(), Dropped: p.dropped.Load(), PlaneDropped: slow + unknown,
		NoRoute: t.NoRoute.Load(), SendErrors: t.SendErrors.Load(), WebSocketFull: p.WebSocketHosts.webSockets.Dropped(),
		BareRefused: t.BareRefused.Load(), BareUnknown: t.BareUnknown.Load(), CookiesMet: t.CookiesMet.Load(),
		RelayPassed: p.relays.forwarder.forwarded.Load(), RelayLimited: p.relays.forwarder.limited.Load(), RelayRefused: p.relays.forwarder.refused.Load(),
	}
}

// Ask asks members, all at once, whether they are there. It returns as soon as all have
// answered, or when ctx ends, with those that have not. If there is a path, the answer takes
// a round trip. If not, all ways are tried as for a new session: a member that can be reached
// answers within 0.9 s.
func (p *Paths) Ask(ctx context.Context, ids []identity.NodeID) (silent []identity.NodeID) {
	responses := make(chan struct{}, 1)
	p.mu.Lock()
	p.askWaiters[responses] = struct{}{}
	begun := p.now()
	for _, id := range ids {
		if p.core.openStreams[id] > 0 { // else InUse sends a probe
			p.core.apply(p.core.peering.ProbeOnce(begun, id))
		}
	}
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.askWaiters, responses)
	}()
	for _, id := range ids {
		defer p.InUse(id)()
		p.core.tunnel.Await(id) // a path that has died at rest must get into doubt
	}
	silent = slices.Clone(ids)
	for {
		p.mu.Lock()
		silent = slices.DeleteFunc(silent, func(id identity.NodeID) bool {
			_, heard := p.core.tunnel.Activity(id)
			return max(heard, p.core.peering.Status(id).Answered) >= begun
		})
		p.mu.Unlock()
		if len(silent) == 0 || ctx.Err() != nil {
			return silent
		}
		chans.Wait(ctx, responses)
	}
}

// TrySize finds out how large datagrams may be on the path to a member. It sends probes
// that are padded as far as the largest datagrams that we send. That takes a round trip if
// they arrive, and some seconds if they do not. When ctx ends, it returns what it knows. The
// error wraps ErrNoPath.
func (p *Paths) TrySize(ctx context.Context, id identity.NodeID) (PathSize, error) {
	p.mu.Lock()
	status := p.status(id)
	t := p.sizes.newTrial(id, status.Route)
	p.mu.Unlock()
	if status.Route.IsZero() {
		return PathSize{}, fmt.Errorf("send test datagrams to host %s: %w", id, ErrNoPath)
	}
	return t.run(ctx, status), nil
}
