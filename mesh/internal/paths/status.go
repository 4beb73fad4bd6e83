package paths

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
	"github.com/serialspan/serialspan/mesh/internal/peering"
	"github.com/serialspan/serialspan/mesh/internal/websocket"
)

// Status describes how this host reaches a member.
type Status struct {
	// Route is the current path, or zero if there is none.
	Route peering.Route
	// Path is "kubespan", "direct", "websocket" or "via NAME". It is empty if there is no path.
	Path string
	// Endpoint is the destination of our datagrams, for display. It is empty if there is no path, if the
	// path is relayed, or if the path is a WebSocket that the member has opened.
	Endpoint string
	// RoundTrip is the smoothed round-trip time, or 0 if none was measured.
	RoundTrip time.Duration
	// Latest is the most recent round-trip time. See Quality.RoundTrip.
	Latest time.Duration
	// Heard is the time since data last arrived from the member. It is negative if no data has arrived.
	Heard time.Duration
	Lost  Loss
	// Skew is how far the member's wall clock is ahead of ours, for display. It is valid only if
	// SkewKnown is true.
	Skew      time.Duration
	SkewKnown bool
	// Verified is true if the member has proved to this host that it holds the key in its record.
	Verified bool
	Distant  bool // background work skips the member; see topology.View.IsDistant
	InUse    bool // a stream with the member is open
	// WebSocketErr is the reason why a WebSocket to the member cannot be opened, if one is needed.
	WebSocketErr error
}

// Loss holds the share of datagrams that were lost on the way to a member and from it, from 0 to 1. It
// covers up to the last thousand datagrams. To is known only while a session with the member is open.
type Loss struct{ To, From float64 }

// Status returns how this host reaches a member.
func (p *Paths) Status(id identity.NodeID) Status {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.status(id)
}

// status implements Status. The caller holds mu.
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
		if websocket.IsDialled(s.Route.Remote) { // an incoming WebSocket usually shows only the address of a proxy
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
	}
	return s
}

// Counters holds counts of datagrams since the agent started.
type Counters struct {
	Peers int // the number of members that are currently in the tunnel

	Strangers     uint64 // datagrams of an unknown kind, or that match none of our keys
	Dropped       uint64 // probes and join messages that arrived too fast to be handled
	PlaneDropped  uint64 // QUIC and gossip packets not read in time, and packets of an unknown kind
	NoRoute       uint64 // datagrams for members without a path
	SendErrors    uint64 // datagrams that the socket refused to send
	WebSocketFull uint64 // datagrams dropped because a WebSocket's queue was full
	BareRefused   uint64 // KubeSpan datagrams that arrived on the wrong interface or address
	BareUnknown   uint64 // KubeSpan datagrams from an address of no known member
	CookiesMet    uint64 // unnecessary cookie demands of our own WireGuard, which the tunnel satisfied

	// These fields count the messages that other members asked this host to relay.
	RelayPassed  uint64 // forwarded
	RelayLimited uint64 // dropped because the pair of members exceeded its rate limit
	RelayRefused uint64 // dropped because this host is not a relay, or the receiver is invalid
}

// Counters returns the current values of the counters.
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

// Ask probes the given members in parallel to find out whether they are reachable. It returns as soon as
// all of them have responded, or when ctx ends. The result lists the members that have not responded.
//
// A member with a path responds within one round trip. For a member without a path, all routes are tried
// as for a new session, and a reachable member responds within 0.9 s.
func (p *Paths) Ask(ctx context.Context, ids []identity.NodeID) (silent []identity.NodeID) {
	responses := make(chan struct{}, 1)
	p.mu.Lock()
	p.askWaiters[responses] = struct{}{}
	begun := p.now()
	for _, id := range ids {
		if p.core.openStreams[id] > 0 { // otherwise the call of InUse below sends the probe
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
		p.core.tunnel.Await(id) // makes the path suspect if it has died while idle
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

// TrySize measures how large datagrams may be on the path to a member. It sends probes that are padded
// to the size of our largest datagrams. This takes one round trip if they arrive, and several seconds if
// they do not.
//
// If ctx ends first, TrySize returns the results so far. If the member has no path, the error wraps
// ErrNoPath.
func (p *Paths) TrySize(ctx context.Context, id identity.NodeID) (PathSize, error) {
	p.mu.Lock()
	status := p.status(id)
	mtu := p.sizes.newMTUProbe(id, status.Route)
	p.mu.Unlock()
	if status.Route.IsZero() {
		return PathSize{}, fmt.Errorf("send test datagrams to host %s: %w", id, ErrNoPath)
	}
	return mtu.run(ctx, status), nil
}
