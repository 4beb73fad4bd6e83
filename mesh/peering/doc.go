// Package peering decides on which path datagrams reach a member: which
// addresses to try, when to probe, when a path is up, in doubt or dead, and
// when to send a new join handshake.
// This package is part of the agent, and is not designed for use in other programs.
//
// It is policy only, a pure machine. The caller passes in the time, as a duration
// since any fixed moment on the monotonic clock, and carries out the returned
// effects in order. The package opens nothing and starts nothing.
//
// The life of a path:
//
//	          Want, or a probe request from the member
//	no path ──────────────────────────────────▶ searching: a round of probes to every
//	   ▲                                        candidate at 0, 0.1, 0.3, 0.7, 1.5 s … 25 s;
//	   │                                        from the third round on also a join handshake,
//	   │                                        for a member that does not know our key
//	   │                                          │ answer
//	   │ three probes unanswered                  ▼
//	in doubt ◀──────────────────────────────────  up
//	   │      quiet, or request by another route  ▲
//	   └──────────────────────────────────────────┘
//	         answer (by another route: the path moves)
//
// Only an answer to our own probe creates or moves a path. Data from a member
// shows that it reaches us, not that we reach it. While there is no path, we
// reply for one second by the route of the member's last probe (ReplyRoute), and
// meanwhile wait for the answer to our own probe.
//
// Quiet means that we received nothing: for 250 ms after data of a session left,
// else for 10 s after we sent something. A session at rest causes no probes (Pace).
// On a slow path these times follow the round trip; round_trip.go draws them.
// On a fast path with a session, the third probe is sent three times.
//
// # Which route becomes the path
//
//   - The first route on which a probe is answered becomes the path.
//   - A path that is up and not in doubt is left only for a route of a better
//     kind. Best is the KubeSpan that both members are in, then a direct route,
//     then a WebSocket, then a relay. Better kinds are tried from time to time.
//     The caller opens a WebSocket only if nothing else will do.
//   - Among relays, the member's home relays are tried before ours. While a
//     session is in use, the path moves to another relay that is faster by a
//     quarter.
//   - A KubeSpan path that has died is used again only after three answers in a
//     row, a second apart. If it dies again soon, it needs twice as many.
//
// A home relay of a member is a relay to which the member, behind a router,
// keeps a path open. Other members reach it there at any time.
package peering
