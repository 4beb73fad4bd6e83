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
//	relay      WireGuard through a third member, which cannot read it (relays.go)
//	websocket  WireGuard in a WebSocket (websocket.go); websocket_hosts.go says when
//
// A public address that stays silent gets nothing for a while, so that a bad NAT entry can expire (pauses.go).
//
// # What this node says of itself
//
// Its record says at which addresses it may be reached, and through which home relays
// if it is behind a router. This package finds them out (Self.Own), package mesh signs the
// record.
//
// # Parts
//
// Each part is a field of Paths, has one file, and uses only the parts above it:
//
//	Self            the addresses and home relays of this node                  (self.go)
//	HostKubeSpan    the KubeSpan of this host                                   (kubespan.go)
//	core            members, tunnel and plane; carries out peering's effects    (core.go)
//	Quality         how slow and how full the line to a member is               (quality.go)
//	WebSocketHosts  opens and closes WebSockets                                 (websocket_hosts.go)
//	Hubs            chooses the hubs to follow, and finds the distant members   (hubs.go)
//	relays          relays for others, and chooses our relays                   (relays.go)
//	sizes           measures how large datagrams may be                         (sizes.go)
//
// Paths itself runs the loop, hands records and probes to the parts, and reports the status.
// It and all parts embed one base, which has the configuration, the clock and the lock.
// Paths also changes fields of the parts directly, with the lock held or in New.
//
// # Concurrency
//
// One lock, base.mu, guards all parts, because peering is one state machine and its effects must be
// applied in order. "mu is held" in a comment means this lock. relay.mu, notes.mu, pauses.mu and Quality.gaugesMu are leaves.
//
// All exported methods are safe for concurrent use and may be called with a lock held: under base.mu
// only those leaves and the locks of lower packages, such as roster, tunnel and websocket, are taken.
// Run calls SendJoin and the On functions of Config, one after the other, with no lock held.
//
// Functions that run on wireguard-go's goroutines (receive, passOn, the tunnel's notes)
// must not wait: a caller that holds base.mu may be waiting for that goroutine. They
// leave a note for Run.
package paths
