package paths

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/peering"
	"github.com/serialspan/serialspan/mesh/internal/probe"
	"github.com/serialspan/serialspan/mesh/internal/quicnet"
	"github.com/serialspan/serialspan/mesh/internal/tunnel"
)

// ErrNoPath is wrapped by TrySize's error for a member without a path.
var ErrNoPath = errors.New("no path")

// PathSize reports how large datagrams may be on a path. Sizes are in bytes of UDP payload. For a
// relayed path, they are in bytes of the message that the relay forwards.
type PathSize struct {
	Path, Endpoint string // the path that was tested, as in Status
	// Data is the size of the largest datagram that this host sends for its own traffic. Full is the
	// size of the largest datagram of any kind on this path. It can exceed Data, because relayed
	// messages are larger.
	Data, Full int
	// There is the size of the largest datagram that reached the member. It equals Full if all sizes
	// arrived, and is 0 if not even a small probe got a response.
	There int
	// Back is the size of the largest datagram that came back from the member. It is 0 if the size is
	// unknown, either because There is less than Full, or because the member's version is too old to
	// send large responses.
	Back int
	// Headers is the size of the IP and UDP headers in bytes. It is 0 for a path through a relay or a
	// WebSocket.
	Headers int
	// MTU is the size in bytes of the largest IP packet that our kernel sends on this path without
	// fragmenting it, or 0 if that is unknown.
	MTU int
	// Seen is the address at which the member saw us. It is zero if the path is not direct.
	Seen netip.AddrPort
	// Translated is true if Seen is not an address of this host, which means that a NAT has changed it.
	Translated bool
}

const (
	// sizeRounds is how many times a size is tried before it counts as too large. The attempts are
	// sizeGap apart, or two round trips if that is longer. With 30% packet loss in each direction, 3 of
	// 100 MTU probes give a wrong result.
	sizeRounds = 5
	sizeGap    = 250 * time.Millisecond
	// stepRounds and stepGap replace sizeRounds and sizeGap during the binary search for the largest
	// size.
	stepRounds = 3
	stepGap    = 150 * time.Millisecond
	// maxSizeGap is the longest interval between two attempts, in both phases.
	maxSizeGap = time.Second
)

// sizes measures how large datagrams may be on a path.
type sizes struct {
	*base
	self   *Self
	core   *core
	relays *relays
	// pending maps the token of each unanswered request to the channel for its response. base.mu guards
	// the map.
	pending map[uint64]chan<- sizeResponse
}

// sizeResponse is the response to a request of an MTU probe.
type sizeResponse struct {
	token uint64
	size  int
	seen  netip.AddrPort // the address at which the member saw us
}

// sizeRequest is a probe request of size bytes. If sameSize is true, it asks for a response of the same
// size. Otherwise the response is small.
type sizeRequest struct {
	size     int
	sameSize bool
}

// mtuProbe tests datagrams of several sizes on one path.
type mtuProbe struct {
	sizes         *sizes
	id            identity.NodeID
	route         peering.Route
	data, full    int // the values of PathSize.Data and PathSize.Full
	responses     chan sizeResponse
	sent          map[uint64]sizeRequest // the requests that were sent, by token
	responseSizes map[sizeRequest]int    // the size of the largest response to each request
	seen          netip.AddrPort         // our address, as reported in the latest response
}

// newMTUProbe prepares an MTU probe of a route to a member. The caller holds mu.
func (s *sizes) newMTUProbe(id identity.NodeID, r peering.Route) *mtuProbe {
	m := &mtuProbe{
		sizes: s, id: id, route: r, responses: make(chan sizeResponse, 16),
		sent: make(map[uint64]sizeRequest), responseSizes: make(map[sizeRequest]int),
	}
	hasRelay := s.relays.forwarder.offered.Load()
	if member := s.core.peers[id]; member != nil {
		hasRelay = hasRelay || member.isRelay
	}
	m.data, m.full = fullSizes(r, hasRelay, s.maxSplitSize(id, r))
	return m
}

// run carries out the MTU probe. The caller must not hold mu.
func (m *mtuProbe) run(ctx context.Context, status Status) PathSize {
	defer m.end()
	size := PathSize{Path: status.Path, Endpoint: status.Endpoint, Data: m.data, Full: m.full}
	m.measure(ctx, status.RoundTrip, &size)
	m.sizes.addMTU(m.route, &size)
	if !m.route.IsRelay() && !m.route.KubeSpan && !m.route.IsWebSocket() {
		size.Seen = m.seen
		size.Translated = m.seen.IsValid() && !m.sizes.self.isOwn(m.seen)
	}
	return size
}

// maxSplitSize returns the size of the largest datagram on a route on which long datagrams are split
// into halves. It returns 0 if they are not split on this route. The caller holds mu.
func (s *sizes) maxSplitSize(id identity.NodeID, r peering.Route) int {
	switch {
	case !s.core.shouldSplit(id, r):
		return 0
	case r.IsRelay() && s.core.shouldSplit(r.Via, s.core.peering.Status(r.Via).Route):
		return tunnel.MaxWhole - identity.NodeIDLen // a longer message is split on its way to the relay
	}
	return tunnel.WireSize(tunnel.MaxWhole)
}

// fullSizes returns the values of PathSize.Data and PathSize.Full for a route. hasRelay is true if
// either end of the route is a relay.
func fullSizes(r peering.Route, hasRelay bool, maxSplitSize int) (data, full int) {
	data = tunnel.WireSize(quicnet.PacketSize)
	forwarded := identity.NodeIDLen + data
	switch {
	case r.KubeSpan:
		data = kubeSpanProbeSize
		full = tunnel.BareSize(forwarded)
	case maxSplitSize > 0:
		return maxSplitSize, maxSplitSize
	case r.IsRelay():
		return data, data
	default:
		full = tunnel.WireSize(forwarded)
	}
	if !hasRelay {
		full = data
	}
	return data, full
}

// measure sets size.There and size.Back.
func (m *mtuProbe) measure(ctx context.Context, roundTrip time.Duration, size *PathSize) {
	tried := slices.Compact([]int{probe.Len, size.Data, size.Full})
	var requests []sizeRequest
	for _, s := range tried {
		requests = append(requests, sizeRequest{s, false}, sizeRequest{s, true})
	}
	m.try(ctx, sizeRounds, min(max(sizeGap, 2*roundTrip), maxSizeGap), requests...)
	size.There = m.largest(ctx, roundTrip, tried, func(s int) bool {
		return m.responseSizes[sizeRequest{s, false}] > 0 || m.responseSizes[sizeRequest{s, true}] > 0
	}, false)
	if size.There >= size.Full { // otherwise large requests do not arrive, and Back stays unknown
		size.Back = m.largest(ctx, roundTrip, tried, func(s int) bool { return m.responseSizes[sizeRequest{s, true}] >= s }, true)
	}
}

// largest returns the largest size that gets through. tried lists the sizes that were already tested, in
// ascending order, and arrived reports the result for each of them.
func (m *mtuProbe) largest(ctx context.Context, roundTrip time.Duration, tried []int, arrived func(int) bool, sameSize bool) int {
	for i := len(tried) - 1; i >= 0; i-- {
		switch {
		case !arrived(tried[i]):
		case i == len(tried)-1:
			return tried[i]
		default:
			return m.search(ctx, min(max(stepGap, 2*roundTrip), maxSizeGap), tried[i], tried[i+1], sameSize)
		}
	}
	return 0
}

// search runs a binary search between a size that got a response and a larger size that did not. It
// returns the largest size that gets a response.
func (m *mtuProbe) search(ctx context.Context, gap time.Duration, answered, unanswered int, sameSize bool) int {
	for unanswered-answered > 1 && ctx.Err() == nil {
		request := sizeRequest{(answered + unanswered) / 2, sameSize}
		m.try(ctx, stepRounds, gap, request)
		if m.responseSizes[request] > 0 {
			answered = request.size
		} else if ctx.Err() == nil {
			unanswered = request.size
		}
	}
	return answered
}

// try sends each request that has no response yet, up to rounds times. It returns when all requests have
// a response, when the last round has timed out, or when ctx ends.
func (m *mtuProbe) try(ctx context.Context, rounds int, gap time.Duration, requests ...sizeRequest) {
	missing := func(request sizeRequest) bool { return m.responseSizes[request] == 0 }
	for range rounds {
		if !slices.ContainsFunc(requests, missing) {
			return
		}

		for _, request := range requests {
			if missing(request) {
				m.send(request)
			}
		}

		timer := time.NewTimer(gap)
		for waiting := true; waiting && slices.ContainsFunc(requests, missing); {
			select {
			case a := <-m.responses: // this may be a late response to an earlier request
				request := m.sent[a.token]
				m.responseSizes[request] = max(m.responseSizes[request], a.size)
				m.seen = a.seen
			case <-timer.C:
				waiting = false
			case <-ctx.Done():
				timer.Stop()
				return
			}
		}
		timer.Stop()
	}
}

func (m *mtuProbe) send(request sizeRequest) {
	token := newToken()
	m.sent[token] = request
	m.sizes.mu.Lock()
	defer m.sizes.mu.Unlock()
	m.sizes.pending[token] = m.responses
	m.sizes.core.sendProbe(m.id, m.route, probe.Probe{Kind: probe.Request, Token: token, SameSize: request.sameSize}, request.size)
}

func (m *mtuProbe) end() {
	m.sizes.mu.Lock()
	defer m.sizes.mu.Unlock()
	for token := range m.sent {
		delete(m.sizes.pending, token)
	}
}

// handleMTUProbe handles a packet that belongs to an MTU probe of this host or of the member, and
// reports whether it was such a packet. These packets do not affect the choice of paths. The caller
// holds mu.
func (s *sizes) handleMTUProbe(id identity.NodeID, d *datagram, opened probe.Probe) bool {
	if opened.Kind == probe.Request {
		if opened.SameSize {
			s.core.sendProbe(id, d.route, s.core.responseTo(opened.Token, d.route), min(d.size, tunnel.MTU))
		}
		return opened.SameSize
	}
	responses, ours := s.pending[opened.Token]
	if !ours {
		return false
	}
	delete(s.pending, opened.Token)
	select {
	case responses <- sizeResponse{opened.Token, d.size, opened.Seen}:
	default: // the channel is full, so drop the response
	}
	return true
}

// mtuSocket is a Socket that knows the MTU of its routes.
type mtuSocket interface {
	PathMTU(to netip.AddrPort) (int, error)
}

// addMTU sets size.Headers, and sets size.MTU to the kernel's path MTU for the route.
func (s *sizes) addMTU(r peering.Route, size *PathSize) {
	if r.IsRelay() || r.IsWebSocket() {
		return
	}
	size.Headers = headersTo(r.Remote.Addr())
	socket, ok := s.cfg.Socket.(mtuSocket)
	if !ok {
		return
	}
	mtu, err := socket.PathMTU(r.Remote)
	if err != nil {
		s.log.Debug("path MTU unknown", "endpoint", r.Remote, "err", err)
		return
	}
	size.MTU = mtu
}
