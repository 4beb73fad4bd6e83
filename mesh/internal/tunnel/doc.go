// Package tunnel runs WireGuard inside the process. It places wireguard-go between our own conn.Bind on
// the network side and our own datagram endpoint on the application side. There is no kernel interface,
// no kernel route and no TCP/IP stack.
//
//	Send ─▶ endpoint (tun.Device) ─▶ wireguard-go ─▶ bind ─▶ the node's UDP socket
//	Deliver ◀─ endpoint ◀───────────── wireguard-go ◀─ bind ◀─┘
//	       ▲                                          ├─▶ Control: datagrams that are not WireGuard's
//	       └───────── bare datagrams (KubeSpan) ──────┘
//
// Simulations with many members replace wireguard-go with the Device from package memwg.
//
// The tunnel does not choose paths. wireguard-go's roaming is disabled, each peer has one fixed virtual
// endpoint "node:<NodeID>", and the bind sends on the route that was set with SetRoute. Without a
// route, the bind drops and counts data, and holds the newest handshake initiation. On a route through
// a KubeSpan, datagrams bypass WireGuard (see TypeBare).
//
// # Handshakes
//
// Normally, only the member with the smaller NodeID initiates a handshake. If both initiate at the same
// time, both handshakes fail, and WireGuard retries after 5 s (measured). The larger NodeID asks the
// smaller one to initiate by sending a probe (Config.Handshaking). It initiates itself only after 2 s
// plus a round trip, and never on a very slow path. If that time passes without a route, it still waits
// 0.2 s plus a round trip once it has one.
//
// A held initiation is sent as soon as there is a route. The bind repeats it byte for byte, at
// intervals of 0.1, 0.3, 0.9 and 2.7 s, until the response arrives. wireguard-go would drop such a
// repeat as a replay, so the responder's bind replies with a cached copy of the response. It sends that
// copy on the peer's route, never to the source address of the repeat.
//
// A responder may use a new key only after the initiator has used it. An initiator that has no data
// sends one keepalive for this purpose. If the responder asks for a handshake again, the initiator
// resends the same keepalive. WireGuard drops it as a replay if the first one did arrive. The
// responder's request travels in its probes, such as those that search for a path. If no probe follows,
// a lost keepalive causes a delay of 5 s, until WireGuard's next handshake.
//
// # A clock that goes back
//
// A responder drops an initiation whose timestamp is not newer than the last one from the same key. So
// the bind compares the wall time of each initiation with that of the previous one to the same peer. If
// the clock has gone back, the bind drops the initiation and calls Config.NeedNewKey. A new key solves
// the problem, because responders have stored no timestamp for it.
//
// wireguard-go also uses the wall clock to decide how long it demands cookies after a period of load.
// After a large step back, this lasts for years. The bind then handles the cookies itself (see
// cookie.go).
//
// # Packets inside the tunnel
//
// Each packet has a header that WireGuard reads as IPv6, a kind byte that package plane defines, and a
// payload. The header and the kind take 49 bytes, or 20 once a packet from the peer's current key has
// announced support for that (see header.go). Long datagrams are split into two halves (see halves.go).
//
// # Goroutines
//
// Run creates the device, runs the loop that repeats initiations, and closes the device before it
// returns. Closing the device stops wireguard-go's goroutines. The callbacks in Config run on those
// goroutines or on a timer's goroutine, and must not block.
package tunnel
