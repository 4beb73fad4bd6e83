package paths

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/probe"
	"github.com/serialspan/serialspan/mesh/internal/quicnet"
	"github.com/serialspan/serialspan/mesh/internal/tunnel"
	"github.com/serialspan/serialspan/mesh/peering"
)

// ErrNoPath is wrapped by TrySize's error for a member without a path.
var ErrNoPath = errors.New("no path")

// PathSize says how large datagrams may be on a path. Sizes are bytes of UDP payload, or,
// through a relay, bytes of the message that it passes on.
type PathSize struct {
	Path, Endpoint string // as in Status
	// Data is the size of the largest datagrams that we send for ourselves. Full is the
	// size of the largest on this path at all: a relay sends larger ones for others.
	Data, Full int
	// There is the size of the largest datagram that reached the member: Full if all do,
	// 0 if not even a small one was answered.
	There int
	// Back is the size of the largest that came back. 0: not known, because There is not
	// Full, or because the member is too old to answer with large ones.
	Back int
	// Headers is what IP and UDP add, bytes; 0 through a relay or a WebSocket.
	Headers int
	// MTU is the largest IP packet that our kernel sends whole on this path, bytes; 0: not
	// known.
	MTU int
	// Seen is the address at which the member saw us; zero if the path is not direct.
	// Translated: it is none of this host's, so a router on the way has changed it.
	Seen       netip.AddrPort
	Translated bool
	// TooOld: the member can't join halves, so it needs larger datagrams than an updated one.
	TooOld bool
}

const (
	// trialRounds is how often a size is tried before it counts as too large. Between two
	// tries lies trialGap, or two round trips if they take longer. If 30 % of the
	// datagrams are lost each way, 3 of 100 trials are wrong.
	trialRounds = 5
	trialGap    = 250 * time.Millisecond
	// stepRounds and stepGap are the same in the search for the largest size.
	stepRounds = 3
	stepGap    = 150 * time.Millisecond
	// maxTrialGap bounds both gaps.
	maxTrialGap = time.Second
)

// sizes measures how large datagrams may be on a path.
type sizes struct {
	*base
	self   *Self
	core   *core
	relays *relays
	trials map[uint64]chan<- sizeResponse // by the token of a probe; base.mu guards it
}

// sizeResponse is the answer to a probe of a trial.
type sizeResponse struct {
	token uint64
	size  int
	seen  netip.AddrPort // where the member saw us
}

// sizeRequest is a request of size bytes. Its answer is small, or, with whole, as large as the
// request.
type sizeRequest struct {
	size     int
	sameSize bool
}

// trial tries datagrams of several sizes on one path.
type trial struct {
	sizes         *sizes
	id            identity.NodeID
	route         peering.Route
	data, full    int // see PathSize
	responses     chan sizeResponse
	sent          map[uint64]sizeRequest
	responseSizes map[sizeRequest]int // size of the largest answer
	seen          netip.AddrPort
}

// newTrial prepares a trial of a route to a member; mu is held.
func (s *sizes) newTrial(id identity.NodeID, r peering.Route) *trial {
	t := &trial{sizes: s, id: id, route: r, responses: make(chan sizeResponse, 16), sent: make(map[uint64]sizeRequest), responseSizes: make(map[sizeRequest]int)}
	hasRelay := s.relays.forwarder.offered.Load()
	if member := s.core.peers[id]; member != nil {
		hasRelay = hasRelay || member.isRelay
	}
	t.data, t.full = fullSizes(r, hasRelay, s.maxSplitSize(id, r))
	return t
}

// run carries out the trial; mu is not held.
func (t *trial) run(ctx context.Context, status Status) PathSize {
	defer t.end()
	size := PathSize{Path: status.Path, Endpoint: status.Endpoint, TooOld: status.TooOld, Data: t.data, Full: t.full}
	t.measure(ctx, status.RoundTrip, &size)
	t.sizes.addMTU(t.route, &size)
	if !t.route.IsRelay() && !t.route.KubeSpan && !t.route.IsWebSocket() {
		size.Seen = t.seen
		size.Translated = t.seen.IsValid() && !t.sizes.self.isOwn(t.seen)
	}
	return size
}

// maxSplitSize returns the size of the largest datagram on a route on which long datagrams are cut in
// halves. It returns 0 if they are not cut; mu is held.
func (s *sizes) maxSplitSize(id identity.NodeID, r peering.Route) int {
	switch {
	case !s.core.shouldSplit(id, r):
		return 0
	case r.IsRelay() && s.core.shouldSplit(r.Via, s.core.peering.Status(r.Via).Route):
		return tunnel.MaxWhole - identity.NodeIDLen // a longer message goes to the relay in halves
	}
	return tunnel.WireSize(tunnel.MaxWhole)
}

// fullSizes returns Data and Full of a PathSize.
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

// measure fills in There and Back.
func (t *trial) measure(ctx context.Context, roundTrip time.Duration, size *PathSize) {
	tried := slices.Compact([]int{probe.Len, size.Data, size.Full})
	var requests []sizeRequest
	for _, s := range tried {
		requests = append(requests, sizeRequest{s, false}, sizeRequest{s, true})
	}
	t.try(ctx, trialRounds, min(max(trialGap, 2*roundTrip), maxTrialGap), requests...)
	size.There = t.largest(ctx, roundTrip, tried, func(s int) bool {
		return t.responseSizes[sizeRequest{s, false}] > 0 || t.responseSizes[sizeRequest{s, true}] > 0
	}, false)
	switch fullResponse := t.responseSizes[sizeRequest{size.Full, true}]; {
	case size.There < size.Full, 0 < fullResponse && fullResponse < size.Full: // Back stays unknown; an old member ignores SameSize
	default:
		size.Back = t.largest(ctx, roundTrip, tried, func(s int) bool { return t.responseSizes[sizeRequest{s, true}] >= s }, true)
	}
}

// largest returns the largest size that gets through. tried has the sizes so far, in ascending order;
// through reports the result for each of them.
func (t *trial) largest(ctx context.Context, roundTrip time.Duration, tried []int, arrived func(int) bool, sameSize bool) int {
	for i := len(tried) - 1; i >= 0; i-- {
		switch {
		case !arrived(tried[i]):
		case i == len(tried)-1:
			return tried[i]
		default:
			return t.search(ctx, min(max(stepGap, 2*roundTrip), maxTrialGap), tried[i], tried[i+1], sameSize)
		}
	}
	return 0
}

// search bisects between a size that was answered and a larger one that was not. It returns the largest
// size that is answered.
func (t *trial) search(ctx context.Context, gap time.Duration, answered, unanswered int, sameSize bool) int {
	for unanswered-answered > 1 && ctx.Err() == nil {
		request := sizeRequest{(answered + unanswered) / 2, sameSize}
		t.try(ctx, stepRounds, gap, request)
		if t.responseSizes[request] > 0 {
			answered = request.size
		} else if ctx.Err() == nil {
			unanswered = request.size
		}
	}
	return answered
}

// try sends the unanswered requests, up to rounds times. It returns when all are answered, or when the
// last round has timed out.
func (t *trial) try(ctx context.Context, rounds int, gap time.Duration, requests ...sizeRequest) {
	missing := func(request sizeRequest) bool { return t.responseSizes[request] == 0 }
	for range rounds {
		if !slices.ContainsFunc(requests, missing) {
			return
		}
		for _, request := range requests {
			if missing(request) {
				t.send(request)
			}
		}
		timer := time.NewTimer(gap)
		for waiting := true; waiting && slices.ContainsFunc(requests, missing); {
			select {
			case a := <-t.responses: // it may be a late one, to another try
				request := t.sent[a.token]
				t.responseSizes[request] = max(t.responseSizes[request], a.size)
				t.seen = a.seen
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

func (t *trial) send(request sizeRequest) {
	token := newToken()
	t.sent[token] = request
	t.sizes.mu.Lock()
	defer t.sizes.mu.Unlock()
	t.sizes.trials[token] = t.responses
	t.sizes.core.sendProbe(t.id, t.route, probe.Probe{Kind: probe.Request, Token: token, SameSize: request.sameSize}, request.size)
}

func (t *trial) end() {
	t.sizes.mu.Lock()
	defer t.sizes.mu.Unlock()
	for token := range t.sent {
		delete(t.sizes.trials, token)
	}
}

// handleTrialProbe handles a probe that belongs to a trial of ours or of a member, and reports whether it was
// one. Such probes do not affect paths. mu is held.
func (s *sizes) handleTrialProbe(id identity.NodeID, d *datagram, opened probe.Probe) bool {
	if opened.Kind == probe.Request {
		if opened.SameSize {
			s.core.sendProbe(id, d.route, s.core.responseTo(opened.Token, d.route), min(d.size, tunnel.MTU))
		}
		return opened.SameSize
	}
	responses, ours := s.trials[opened.Token]
	if !ours {
		return false
	}
	delete(s.trials, opened.Token)
	select {
	case responses <- sizeResponse{opened.Token, d.size, opened.Seen}:
	default: // the trial has enough other answers to look at
	}
	return true
}

// mtuSocket is a Socket that knows the MTU of its routes.
type mtuSocket interface {
	PathMTU(to netip.AddrPort) (int, error)
}

// addMTU adds what our kernel knows of a path.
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
