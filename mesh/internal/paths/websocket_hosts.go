package paths

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/quota"
	"github.com/serialspan/serialspan/mesh/internal/websocket"
	"github.com/serialspan/serialspan/mesh/peering"
	"github.com/serialspan/serialspan/mesh/roster"
)

// A WebSocket host ("host" in this file) is a member that accepts WebSockets. This file decides when to open one.
//
// Peering prefers an open WebSocket to a relay, because the host can relay for this node only over a path
// without a relay. The WebSocket is still the last resort: it is open only while needsWebSocket holds.
const (
	// dialAfter is the head start of UDP, and closeAfter how long UDP must work before the
	// WebSocket is closed. The host moves its own path meanwhile, in two round trips.
	dialAfter, closeAfter = time.Second, 5 * time.Second
	// keepDiallingFor is how long we keep dialling a host after Miss, or after its WebSocket was last the path.
	keepDiallingFor = time.Minute
	// relayProbeInterval is how often a path through a WebSocket looks for a relay that works by UDP.
	relayProbeInterval = 30 * time.Second
	// The gap between join handshakes in one WebSocket doubles from firstJoinGap to maxJoinGap.
	firstJoinGap, maxJoinGap = 2 * time.Second, 30 * time.Second
	// maxWebSocketHosts bounds the hosts to which WebSockets are open.
	maxWebSocketHosts = 4
	// Any member can write any URL into its record. So the URLs that have not led to a member yet share one
	// rate limit: a burst of dialBurst dials, and then dialRate dials a second.
	dialBurst, dialRate = 8, 0.1
)

// WebSocketHosts knows the members that accept WebSockets, and opens and closes the WebSockets to them.
type WebSocketHosts struct {
	*base
	core       *core
	webSockets *websocket.Links

	// base.mu guards what follows.
	byID     map[identity.NodeID]*webSocketHost
	seeds    map[string]*webSocketHost // by the URLs of DialWebSocket
	dials    quota.Quota
	expected expected
}

type webSocketHost struct {
	announcedURL string // the URL in its record; empty: none
	lastURL      string // the URL at which it was reached last, perhaps a seed; empty: none
	isSeed       bool   // it stands for a join address, not for a member

	needed         bool          // see needsWebSocket
	neededChanged  time.Duration // when needed last changed
	dialUntil      time.Duration
	udpRelayUntil  time.Duration // a relay that works by UDP counts until then
	nextRelayProbe time.Duration // when to look for such a relay again
	nextJoin       time.Duration
	joinGap        time.Duration
}

func (hs *WebSocketHosts) ensureHost(id identity.NodeID) *webSocketHost {
	if hs.byID[id] == nil {
		hs.byID[id] = &webSocketHost{}
	}
	return hs.byID[id]
}

// setAnnouncedURL takes the URL in a member's newest record.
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

// urlOf returns the URL to dial for a host, empty if there is none.
func (hs *WebSocketHosts) urlOf(h *webSocketHost) string {
	if h.lastURL == "" {
		return h.announcedURL
	}
	if h.announcedURL != "" && hs.WebSocketErr(h.lastURL) != nil && hs.WebSocketErr(h.announcedURL) == nil {
		return h.announcedURL
	}
	return h.lastURL
}

// Miss says that a member is not alive. If it accepts WebSockets and UDP does not reach it, its URL is dialled.
func (hs *WebSocketHosts) Miss(id identity.NodeID) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if h := hs.byID[id]; h != nil {
		h.dialUntil = hs.now() + keepDiallingFor
	}
}

// needsWebSocket reports whether this node needs a WebSocket with a host: UDP does not reach the host,
// or does so only through a relay while the host is needed as a relay itself. mu is held.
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

// needsAsRelay reports whether this node needs a host as a relay: peering wants it as one, or it is the
// only home relay of a member without a path. mu is held.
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

// reconcile opens and closes WebSockets. Call it every second; mu is held.
func (hs *WebSocketHosts) reconcile() {
	now, open := hs.now(), 0
	var verified, others []identity.NodeID // to dial, in random order
	waiting := len(hs.byID) > 0 && hs.core.peering.IsWaiting(now)
	hs.forgetExpected()
	defer hs.dialSeeds()
	for id, h := range hs.byID {
		isVerified := hs.core.peers[id] != nil && hs.core.peers[id].verified
		path := hs.core.peering.Status(id)
		isUnreachable := isVerified && path.Route.IsZero()
		isUrgent := isUnreachable && (waiting || hs.isExpecting(path.Since))
		if isUrgent && hs.urlOf(h) != "" {
			hs.inbox.wantPath(id) // the host may be the only way to the session's other end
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

// dialHost keeps a WebSocket to a host open, and begins join handshakes in it. It reports whether it
// has dialled; mu is held.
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
	if s.Dialling { // the first handshake is queued, and may expire before the WebSocket opens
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

// hostErr returns why a WebSocket that is needed with a member can't be opened; mu is held.
func (hs *WebSocketHosts) hostErr(id identity.NodeID) error {
	if h := hs.byID[id]; h != nil && h.needed && !hs.core.peering.Status(id).Route.IsWebSocket() {
		return hs.WebSocketErr(hs.urlOf(h))
	}
	return nil
}

const (
	// expectFor is how long Expect counts for each host without a path, whenever that path was lost. An Expect for an
	// unknown member ends then.
	expectFor = 5 * time.Second
	// noticedWithin is longer than a session at rest needs to notice an outage.
	noticedWithin = time.Minute
	// backAfter is how long after Expect a member must have been heard to count as back. An agent that stops
	// ends its sessions first, and is heard for a moment more.
	backAfter = 5 * time.Second
	// seedFor is how long a join address is kept after DialWebSocket. Package contact tries again sooner.
	seedFor = time.Minute
)

// expected has the time of the last Expect for each member that a program needs and does not reach. The
// zero NodeID stands for an unknown member.
type expected map[identity.NodeID]time.Duration

// Expect says that a program needs a member which it does not reach. Until the member is heard again, the
// WebSockets that may lead there are dialled without long pauses. id is zero if the member is not known;
// that counts for some seconds.
func (hs *WebSocketHosts) Expect(id identity.NodeID) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if id != hs.cfg.Self && (id.IsZero() || hs.core.peers[id] != nil) {
		hs.expected[id] = hs.now()
	}
}

// forgetExpected forgets the members that are back or gone; mu is held.
func (hs *WebSocketHosts) forgetExpected() {
	maps.DeleteFunc(hs.expected, func(id identity.NodeID, since time.Duration) bool {
		if id.IsZero() {
			return hs.now()-since >= expectFor
		}
		_, heard := hs.core.tunnel.Activity(id)
		return hs.core.peers[id] == nil || heard >= since+backAfter
	})
}

// isExpecting reports whether a program waits for a member that it may reach through a host. lost is when
// the path to that host was lost. If that was long before the session broke, the host is not the cause. mu
// is held.
func (hs *WebSocketHosts) isExpecting(lostAt time.Duration) bool {
	for id, since := range hs.expected {
		if hs.core.peering.Status(id).Route.IsZero() && (hs.now()-since < expectFor || (since-lostAt).Abs() < noticedWithin) {
			return true
		}
	}
	return false
}

// dialSeeds dials the URLs among the join addresses, while a program waits and no member
// has a path. mu is held.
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

// isAlone reports whether no member has a path; mu is held.
func (hs *WebSocketHosts) isAlone() bool {
	hasPath := func(id identity.NodeID) bool { return !hs.core.peering.Status(id).Route.IsZero() }
	return !slices.ContainsFunc(hs.core.tunnel.Peers(), hasPath)
}

// DialWebSocket asks for a WebSocket to a URL, and returns the address that stands for it. It does
// not wait. A join handshake must follow.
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

// WebSocketErr returns why the last dial of a URL has failed, nil if it has not.
func (hs *WebSocketHosts) WebSocketErr(url string) error {
	return hs.webSockets.State(websocket.AddrOf(url)).Err
}

// Describe names an address for people.
func (hs *WebSocketHosts) Describe(addr netip.AddrPort) string {
	if IsWebSocket(addr) {
		return hs.webSockets.Describe(addr)
	}
	return addr.String()
}

// proveRoute notes that a member has proved its key on a route. It returns false if the route is a
// WebSocket that is gone; mu is held.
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

// webSocketClosed takes away the path through a WebSocket, and dials again if that is needed.
func (hs *WebSocketHosts) webSocketClosed(addr netip.AddrPort) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	hs.core.apply(hs.core.peering.RemoveAddress(hs.now(), addr))
	hs.reconcile()
	hs.inbox.wakeRun()
}

// handleRelayedResponse takes the answer to a relayed probe. seen is the member's result of seenBy: it shows
// whether there is a WebSocket between the relay and the member. mu is held.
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
