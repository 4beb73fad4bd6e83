// Package tunnel is WireGuard inside the process: wireguard-go between a Bind
// of ours below and a datagram endpoint of ours above. There is no kernel
// interface, no route and no TCP/IP stack.
//
//	Send ─▶ endpoint (tun.Device) ─▶ wireguard-go ─▶ bind ─▶ the node's UDP socket
//	Deliver ◀─ endpoint ◀───────────── wireguard-go ◀─ bind ◀─┘
//	       ▲                                          ├─▶ Control: datagrams that are not WireGuard's
//	       └───────── bare datagrams (KubeSpan) ──────┘
//
// Simulations of many members put the Device of package memwg in wireguard-go's place.
//
// The tunnel does not choose paths: wireguard-go's roaming is off, each peer has one
// fixed virtual endpoint "node:<NodeID>", and the bind sends on the route that SetRoute
// has set. Without a route it drops and counts data, and holds the newest handshake
// initiation. On a route through a KubeSpan, datagrams go bare, without WireGuard
// (TypeBare).
//
// # Handshakes
//
// Only the smaller NodeID of a pair initiates a handshake. If both initiate at the
// same time, both handshakes fail, and WireGuard tries again after 5 s (measured). The
// larger NodeID asks the smaller one by a probe (Config.Handshaking), and initiates
// itself only after 2 s and a round trip; on a very slow path it only asks. If that time
// passes without a route, it still waits 0.2 s and a round trip once it has one.
//
// A held initiation leaves as soon as there is a route. The bind repeats it byte for
// byte after 0.1, 0.3, 0.9 and 2.7 s until the response comes. wireguard-go would drop
// such a repeat as a replay, so the responder's bind answers it with the stored
// response. That goes to the peer's route, never to where the repeat came from.
//
// A responder may use the new key only after the initiator has. An initiator without data sends one
// keepalive for that. A further request for a handshake gets the same keepalive again, and WireGuard
// drops it as a replay if the first one has arrived. The request travels in the responder's probes,
// such as those of a search for a path. If no probe follows, a lost keepalive costs the 5 s
// until WireGuard's next handshake.
//
// # A clock that goes back
//
// A responder drops an initiation whose timestamp is not newer than the last one from
// the same key. So the bind compares the wall time of each initiation with that of the
// last one to the same peer. If the clock went back, it drops the initiation and calls
// Config.NeedNewKey: responders have no last timestamp of a new key.
//
// wireguard-go uses the wall clock for one more thing. Under load it demands cookies
// until a certain time. After a large step back this lasts for years; then the bind
// answers the demands itself (cookies).
//
// # Inside
//
// wireguard-go carries IPv6/UDP packets between mesh addresses, with port 51821 on both
// sides and UDP checksum zero (RFC 6935: the tunnel authenticates every bit). The
// payload begins with a kind byte that the plane defines. Long datagrams go in two halves
// (halves.go).
//
// # Goroutines
//
// Run makes the device, owns the repeat loop, and closes the device before it
// returns; wireguard-go's own goroutines end with the device. The callbacks of
// Config run on those goroutines, or on that of a timer, and must not block.
package tunnel
