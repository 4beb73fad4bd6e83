// Package peering chooses the path on which datagrams reach a member. It decides
// which addresses to try, when to probe, whether a path is up, suspect or dead, and
// when to send a new join handshake.
//
// The package is a pure state machine. It opens no sockets and starts no goroutines.
// The caller passes in the time, as a duration since any fixed moment on the
// monotonic clock, and carries out the returned effects in order.
//
// A probe is a small authenticated request, to which the member sends a response.
// The exported names call that response an answer. A path has these states:
//
//	          Want, or a probe request from the member
//	no path ──────────────────────────────────▶ searching: a round of probes to every
//	   ▲                                        candidate at 0, 0.1, 0.3, 0.7, 1.5 s … 25 s;
//	   │                                        from the third round on also a join handshake,
//	   │                                        in case the member does not know our key
//	   │                                          │ response
//	   │ three probes without a response          ▼
//	suspect ◀───────────────────────────────────  up
//	   │    silence, or request on another route  ▲
//	   └──────────────────────────────────────────┘
//	         response (if on another route, the path moves)
//
// Only a response to our own probe creates or moves a path. Data from a member shows
// that the member can reach us, but not that we can reach the member. There is one
// exception: while we wait for the first response, we send for one second on the
// route of the member's last probe (see ReplyRoute).
//
// A path becomes suspect if nothing arrives for 250 ms after we sent session data.
// Without a session, the limit is 10 s of silence during which we sent something. An
// idle session causes no probes (see Pace). On a slow path, the timeouts grow with
// the round-trip time; round_trip.go has a table of them. On a fast path with a
// session, the third probe is sent three times.
//
// A new session sends one probe. While it waits for its connection on a fast path, a
// missing response starts the same suspicion, even if data arrives: the path may have
// failed in our direction only.
//
// # Which route becomes the path
//
//   - The first route on which a probe gets a response becomes the path.
//   - A path that is up and not suspect is replaced only by a route of a better
//     kind. The best kind is a KubeSpan that both members are in, followed by a
//     direct route, a WebSocket, and a relay. Better kinds are probed periodically.
//     The caller opens a WebSocket only if nothing else works.
//   - Among relays, the member's home relays are tried before ours. While a
//     session is open, the path moves to a different relay if that relay is faster
//     by a quarter.
//   - A direct path keeps its local address, unless the caller tries a different one
//     with ProbeFrom, because the host has changed its uplink.
//   - A KubeSpan path that has failed is used again only after three consecutive
//     responses, a second apart. If it soon fails again, it needs twice as many.
//
// A home relay is a relay to which a member behind a NAT keeps a path open. Other
// members can reach the member through that relay at any time.
package peering
