// Package paths reaches the other members: it finds an address that works, keeps
// watching it, and sends datagrams there.
//
// Package peering decides, this package carries out. It owns the node's UDP socket,
// the WireGuard tunnel and the plane, which has a net.PacketConn for QUIC and one for
// gossip. What it knows of a member comes from three sides:
//
//	the member's record           addresses, WireGuard key, home relays     (Follow)
//	probes and join handshakes    which addresses work, and that the
//	                              member holds the key in its record        (probes.go)
//	the KubeSpan of this host     an address that needs no tunnel           (kubespan.go)
//
// # Ways to a member
//
// In the order of preference:
//
//	kubespan   bare datagrams to its address in the KubeSpan that both are in
//	direct     WireGuard to an address of the member
//	relay      WireGuard through a third member, which cannot read it (relay.go)
//	websocket  WireGuard in a WebSocket (websocket.go); hubs.go says when
//
// # What this node says of itself
//
// Its record says at which addresses it may be reached, and through which home relays
// if it is behind a router. This package finds them out (Own), package mesh signs the
// record.
//
// # Concurrency
//
// All methods are safe for concurrent use and may be called with a lock held: Paths.mu
// is a leaf but for the locks of roster, tunnel and websocket. The functions of Config are called
// by Run, one after the other, with no lock held.
//
// Functions that run on wireguard-go's goroutines (receive, passOn, the tunnel's notes)
// must not wait: a caller that holds Paths.mu may be waiting for that goroutine. They
// leave a note for Run.
package paths
