package paths

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/peering"
	"github.com/serialspan/serialspan/mesh/internal/quota"
	"github.com/serialspan/serialspan/mesh/internal/websocket"
	"github.com/serialspan/serialspan/mesh/roster"
)

// A WebSocket host (just "host" in this file) is a member that accepts WebSockets. This file decides
// when to open a WebSocket to a host.
//
// Peering prefers an open WebSocket to a relay, because a host can relay for us only if we reach it
// without a relay. The WebSocket is still the last resort: it stays open only while needsWebSocket
// returns true.
const (
	// dialAfter is how long we wait for UDP before we open a WebSocket. closeAfter is how long UDP must
	// work before we close the WebSocket. In that time the host moves its own path to UDP, which takes
	// two round trips.
	dialAfter, closeAfter = time.Second, 5 * time.Second
	// keepDiallingFor is how long we keep trying to connect to a host after a call of Miss, or after its
	// WebSocket was last the path.
	keepDiallingFor = time.Minute
	// relayProbeInterval is how often we search for a relay that works over UDP while the path is a
	// WebSocket.
	relayProbeInterval = 30 * time.Second
	// The interval between join handshakes on one WebSocket doubles from firstJoinGap to maxJoinGap.
	firstJoinGap, maxJoinGap = 2 * time.Second, 30 * time.Second
	// maxWebSocketHosts is the maximum number of hosts to which we open WebSockets at the same time.
	maxWebSocketHosts = 4
	// Any member can put any URL into its record. The URLs that have not led to a member yet therefore
	// share one rate limit: a burst of dialBurst connection attempts, and then dialRate attempts per
	// second.
	dialBurst, dialRate = 8, 0.1
)

// WebSocketHosts tracks the members that accept WebSockets, and opens and closes the WebSockets to them.
type WebSocketHosts struct {
	*base
	core       *core
	webSockets *websocket.Links

	// base.mu guards the fields below.
	byID     map[identity.NodeID]*webSocketHost
	seeds    map[string]*webSocketHost // the join addresses passed to DialWebSocket, by URL
	dials    quota.Quota               // the rate limit for URLs that have not led to a member yet
	expected expected
}

// webSocketHost is the state of the WebSocket to one host or join address.
type webSocketHost struct {
	announcedURL string // the URL in the host's record, or empty
	lastURL      string // the URL at which we last reached the host, or empty; it may be a join address
	isSeed       bool   // this entry is for a join address, and not for a member

	needed         bool          // the latest result of needsWebSocket
	neededChanged  time.Duration // when needed last changed
	dialUntil      time.Duration // we keep trying to connect until this time
	udpRelayUntil  time.Duration // until this time, we assume that a relay reaches the host over UDP
	nextRelayProbe time.Duration // when to search for such a relay again
	nextJoin       time.Duration // when the next join handshake is due
	joinGap        time.Duration // the current interval between join handshakes
}

func (hs *WebSocketHosts) ensureHost(id identity.NodeID) *webSocketHost {
	if hs.byID[id] == nil {
		hs.byID[id] = &webSocketHost{}
	}
	return hs.byID[id]
}

// setAnnouncedURL stores the WebSocket URL from a member's newest record.
func (hs *WebSocketHosts) setAnnouncedURL(id identity.NodeID, url string) {
	if hs.byID[id] == nil && url == "" {
		return
	}
	host := hs.ensureHost(id)
	if host.announcedURL != url && host.lastURL == host.announcedURL {
		host.lastURL = ""
	}
	host.announcedURL = url
}

// urlOf returns the URL at which to connect to a host, or "" if there is none. It prefers the URL that
// last worked, unless that URL now fails and the announced URL does not.
func (hs *WebSocketHosts) urlOf(h *webSocketHost) string {
	if h.lastURL == "" {
		return h.announcedURL
	}
	if h.announcedURL != "" && hs.WebSocketErr(h.lastURL) != nil && hs.WebSocketErr(h.announcedURL) == nil {
		return h.announcedURL
	}
	return h.lastURL
}

// Miss records that a member is not alive. If the member accepts WebSockets and UDP does not reach it,
// we try to connect to its URL.
func (hs *WebSocketHosts) Miss(id identity.NodeID) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if h := hs.byID[id]; h != nil {
		h.dialUntil = hs.now() + keepDiallingFor
	}
}

// needsWebSocket reports whether we need a WebSocket to a host. We need one if UDP does not reach the
// host. We also need one if UDP reaches the host only through a relay, and we need the host itself as a
// relay. The caller holds mu.
func (hs *WebSocketHosts) needsWebSocket(id identity.NodeID, h *webSocketHost) bool {
	switch now, r := hs.now(), hs.core.peering.Status(id).Route; {
	case r.IsZero():
		return now < h.dialUntil || hs.core.peering.IsWanted(now, id)
	case r.IsWebSocket():
		return now >= h.udpRelayUntil || hs.needsAsRelay(id)
	case r.IsRelay():
		return hs.core.crossesWebSocket(id) || hs.needsAsRelay(id)
	}
	return false
}

// needsAsRelay reports whether we need a host as a relay. We do if peering wants it as a relay, or if it
// is the only home relay of a member without a path. The caller holds mu.
func (hs *WebSocketHosts) needsAsRelay(id identity.NodeID) bool {
	for other, member := range hs.core.peers {
		if other == hs.cfg.Self {
			continue
		}
		isOnlyHomeRelay := len(member.homeRelays) == 1 && member.homeRelays[0] == roster.HintOf(id)
		if isOnlyHomeRelay && hs.core.peering.Status(other).Route.IsZero() {
			return true
		}
	}
	return hs.core.peering.IsWantedAsRelay(hs.now(), id)
}

// reconcile opens the WebSockets that are needed, and closes the others. Call it every second. The
// caller holds mu.
func (hs *WebSocketHosts) reconcile() {
	now, open := hs.now(), 0
	var verified, others []identity.NodeID // the hosts to connect to, in random order
	waiting := len(hs.byID) > 0 && hs.core.peering.IsWaiting(now)
	hs.forgetExpected()
	defer hs.dialSeeds()

	for id, h := range hs.byID {
		isVerified := hs.core.peers[id] != nil && hs.core.peers[id].verified
		path := hs.core.peering.Status(id)
		isUnreachable := isVerified && path.Route.IsZero()
		isUrgent := isUnreachable && (waiting || hs.isExpecting(path.Since))
		if isUrgent && hs.urlOf(h) != "" {
			hs.inbox.wantPath(id) // the host may be the only route to the other end of the session
		}

		if needed := hs.needsWebSocket(id, h); needed != h.needed {
			h.needed = needed
			h.neededChanged = now
		}
		if hs.webSockets.State(websocket.AddrOf(hs.urlOf(h))).Open {
			open++
		}

		roundTrip := hs.core.roundTrip(id)
		hs.webSockets.SetNeed(hs.urlOf(h), websocket.Need{IsUrgent: isUrgent, RoundTrip: roundTrip})

		switch {
		case !h.needed:
			if now-h.neededChanged >= closeAfter+2*roundTrip {
				h.udpRelayUntil = 0
				hs.webSockets.Close(id)
			}
		case hs.core.peering.Status(id).Route.IsWebSocket():
			h.dialUntil = now + keepDiallingFor
			if now >= h.nextRelayProbe {
				h.nextRelayProbe = now + relayProbeInterval
				hs.core.apply(hs.core.peering.ProbeRelays(now, id))
			}
		case now-h.neededChanged < dialAfter || hs.urlOf(h) == "":
		case isVerified:
			verified = append(verified, id)
		default:
			others = append(others, id)
		}
	}

	for _, id := range slices.Concat(verified, others) {
		if hs.dialHost(hs.byID[id], open < maxWebSocketHosts) {
			open++
		}
	}
}

// dialHost opens a WebSocket to a host or keeps it open, and starts join handshakes on it. It opens a
// new WebSocket only if hasRoom is true, and reports whether it has done so. The caller holds mu.
func (hs *WebSocketHosts) dialHost(h *webSocketHost, hasRoom bool) (dialled bool) {
	now, url := hs.now(), hs.urlOf(h)
	addr := websocket.AddrOf(url)
	s := hs.webSockets.State(addr)
	if !s.Open {
		if !hasRoom || s.Pausing {
			return false
		}
		needsQuota := !s.Proven && !h.isSeed
		if needsQuota && !hs.dials.Take(now, 1, dialRate, dialBurst) {
			return false
		}
		h.nextJoin = now
		h.joinGap = 0
	}

	if !hs.webSockets.Dial(url) {
		return false
	}
	// The first join handshake waits in the queue, and may expire before the WebSocket opens. Send a new
	// one as soon as it is open.
	if s.Dialling {
		h.nextJoin = now
		h.joinGap = 0
		return false
	}

	if now >= h.nextJoin {
		h.joinGap = min(cmp.Or(2*h.joinGap, firstJoinGap), maxJoinGap)
		h.nextJoin = now + h.joinGap
		hs.callLater(func() { hs.cfg.SendJoin(addr) })
	}
	return !s.Open
}

// hostErr returns the reason why a WebSocket to a member cannot be opened. It returns nil if no
// WebSocket is needed. The caller holds mu.
func (hs *WebSocketHosts) hostErr(id identity.NodeID) error {
	if h := hs.byID[id]; h != nil && h.needed && !hs.core.peering.Status(id).Route.IsWebSocket() {
		return hs.WebSocketErr(hs.urlOf(h))
	}
	return nil
}

const (
	// expectFor is how long after Expect we treat every host without a path as urgent, no matter when
	// its path was lost. An Expect for an unknown member expires after this time.
	expectFor = 5 * time.Second
	// noticedWithin is an upper limit for the time that an idle session needs to notice an outage.
	noticedWithin = time.Minute
	// backAfter is how long after Expect a member's data must arrive for the member to count as back.
	// Earlier data does not count, because an agent that shuts down ends its sessions first, and keeps
	// sending for a moment.
	backAfter = 5 * time.Second
	// seedFor is how long a join address is kept after DialWebSocket. Package contact retries more often
	// than that.
	seedFor = time.Minute
)

// expected holds the time of the last Expect for each member that a program needs but cannot reach. The
// zero NodeID stands for an unknown member.
type expected map[identity.NodeID]time.Duration

// Expect records that a program needs a member that it cannot reach. Until data arrives from the member
// again, the WebSockets that may lead to it are retried without long pauses. Pass the zero id if the
// member is unknown. Such a call expires after a few seconds.
func (hs *WebSocketHosts) Expect(id identity.NodeID) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if id != hs.cfg.Self && (id.IsZero() || hs.core.peers[id] != nil) {
		hs.expected[id] = hs.now()
	}
}

// forgetExpected removes the expected members that are back or were forgotten, and the expired entry for
// an unknown member. The caller holds mu.
func (hs *WebSocketHosts) forgetExpected() {
	maps.DeleteFunc(hs.expected, func(id identity.NodeID, since time.Duration) bool {
		if id.IsZero() {
			return hs.now()-since >= expectFor
		}
		_, heard := hs.core.tunnel.Activity(id)
		return hs.core.peers[id] == nil || heard >= since+backAfter
	})
}

// isExpecting reports whether a program is waiting for a member that may be reachable through a host.
// lostAt is when the path to that host was lost. If the path was lost long before the session broke, the
// host is not the cause of the outage. The caller holds mu.
func (hs *WebSocketHosts) isExpecting(lostAt time.Duration) bool {
	for id, since := range hs.expected {
		if hs.core.peering.Status(id).Route.IsZero() && (hs.now()-since < expectFor || (since-lostAt).Abs() < noticedWithin) {
			return true
		}
	}
	return false
}

// dialSeeds connects to the URLs among the join addresses, if a program is waiting and no member has a
// path. It also removes expired join addresses. The caller holds mu.
func (hs *WebSocketHosts) dialSeeds() {
	for url, h := range hs.seeds {
		if hs.now() >= h.dialUntil {
			delete(hs.seeds, url)
		} else if hs.isExpecting(hs.now()) && hs.isAlone() {
			hs.webSockets.SetNeed(url, websocket.Need{IsUrgent: true})
			hs.dialHost(h, true)
		}
	}
}

// isAlone reports whether no member has a path. The caller holds mu.
func (hs *WebSocketHosts) isAlone() bool {
	hasPath := func(id identity.NodeID) bool { return !hs.core.peering.Status(id).Route.IsZero() }
	return !slices.ContainsFunc(hs.core.tunnel.Peers(), hasPath)
}

// DialWebSocket starts to open a WebSocket to a URL, and returns the placeholder address of that
// WebSocket. It does not block. The caller must then start a join handshake with the address.
func (hs *WebSocketHosts) DialWebSocket(url string) netip.AddrPort {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if hs.seeds[url] == nil {
		hs.seeds[url] = &webSocketHost{lastURL: url, isSeed: true}
	}
	hs.seeds[url].dialUntil = hs.now() + seedFor
	hs.webSockets.Dial(url)
	return websocket.AddrOf(url)
}

// WebSocketErr returns the error of the last attempt to connect to a URL, or nil if that attempt did not
// fail.
func (hs *WebSocketHosts) WebSocketErr(url string) error {
	return hs.webSockets.State(websocket.AddrOf(url)).Err
}

// Describe formats an address for display. It also handles the placeholder addresses of WebSockets.
func (hs *WebSocketHosts) Describe(addr netip.AddrPort) string {
	if IsWebSocket(addr) {
		return hs.webSockets.Describe(addr)
	}
	return addr.String()
}

// proveRoute records that a member has proved its key on a route. It returns false if the route is a
// WebSocket that has since closed. The caller holds mu.
func (hs *WebSocketHosts) proveRoute(id identity.NodeID, r peering.Route) bool {
	if !r.IsWebSocket() {
		return true
	}
	if !hs.webSockets.Prove(r.Remote, id) {
		return false
	}
	if websocket.IsDialled(r.Remote) {
		hs.ensureHost(id).lastURL = hs.webSockets.Describe(r.Remote)
	}
	return true
}

// webSocketClosed removes the path through a closed WebSocket, and reconnects if the WebSocket is still
// needed.
func (hs *WebSocketHosts) webSocketClosed(addr netip.AddrPort) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	hs.core.apply(hs.core.peering.RemoveAddress(hs.now(), addr))
	hs.reconcile()
	hs.inbox.wakeRun()
}

// handleRelayedResponse handles the response to a probe through the relay via. seen is the address that
// the member's observedSource returned. It shows whether there is a WebSocket between the relay and the
// member. The caller holds mu.
func (hs *WebSocketHosts) handleRelayedResponse(id, via identity.NodeID, seen netip.AddrPort) {
	path, toRelay := hs.core.peering.Status(id).Route, hs.core.peering.Status(via).Route
	isUDPOnBothSides := !IsWebSocket(seen) && toRelay.Remote.IsValid() && !toRelay.IsWebSocket()
	switch h := hs.byID[id]; {
	case path.Via == via && IsWebSocket(seen):
		hs.core.peers[id].webSocketRelay = via
	case path.Via == via:
		hs.core.peers[id].webSocketRelay = identity.NodeID{}
	case h != nil && path.IsWebSocket() && isUDPOnBothSides:
		h.udpRelayUntil = hs.now() + relayProbeInterval
	}
}
