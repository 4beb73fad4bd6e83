// Package paths connects this host to the other members. For each member it finds an
// address that works, monitors that address, and sends datagrams to it.
//
// Package peering makes the decisions, and this package carries them out. It owns the
// host's UDP socket, the WireGuard tunnel and the plane. The plane provides one
// net.PacketConn for QUIC and one for gossip. The package learns about a member from
// three sources:
//
//	the member's record           addresses, WireGuard key, home relays     (Follow)
//	probes and join handshakes    which addresses work, and whether the
//	                              member holds the key in its record        (probes.go)
//	the KubeSpan of this host     an address that needs no tunnel           (kubespan.go)
//
// # Kinds of path
//
// In order of preference:
//
//	kubespan   bare datagrams, without WireGuard, to the member's address in a shared KubeSpan
//	direct     WireGuard to an address of the member
//	relay      WireGuard through a third member, which cannot decrypt it (relays.go)
//	websocket  WireGuard in a WebSocket (websocket.go); websocket_hosts.go decides when to open one
//
// If a public address stays silent, we stop sending to it for a while, so that a bad
// NAT entry can expire (pauses.go).
//
// # What this host advertises
//
// The host's record lists the addresses at which it may be reached. If the host is
// behind a NAT, the record also lists its home relays. This package determines both
// (Self.Own), and package mesh signs the record.
//
// If a router changes the host's address, a member learns the new one from the host's
// next packet. Its data for the host waits until then.
//
// # Hubs
//
// A follower stays in contact with its hubs, with local members and with partners
// (hubs.go). A member is local if it is reached at a private address, in one of our
// subnets or through KubeSpan. A partner has a session, an attachment or a standby
// gateway in common with this host. All other members are distant. This has some costs:
//
//   - The first connection to a distant member takes a few more round trips.
//   - A site that fails while the hub is down can stay listed as online for about two
//     minutes after the hub returns.
//   - A host that cannot reach the other sites at all keeps suspecting them, and their
//     responses add traffic at every site.
//   - A site whose allowlist is shorter than the hub's receives the refused records
//     again every few minutes.
//
// A host that removes its hub ends the hub's sessions at once. It keeps using the hub as
// a relay for up to 20 s, to tell the other members itself.
//
// # Parts
//
// Each part is a field of Paths, has its own file, and uses only the parts above it:
//
//	Self            finds the addresses and home relays of this host            (self.go)
//	HostKubeSpan    tracks the KubeSpan of this host                            (kubespan.go)
//	core            members, tunnel and plane; carries out peering's effects    (core.go)
//	Quality         tracks the latency and congestion of each member's link     (quality.go)
//	WebSocketHosts  opens and closes WebSockets                                 (websocket_hosts.go)
//	Hubs            chooses the hubs to follow, and finds the distant members   (hubs.go)
//	relays          forwards for other members, and chooses our relays          (relays.go)
//	sizes           measures how large datagrams may be                         (sizes.go)
//
// Paths itself runs the main loop, passes records and probes to the parts, and reports
// the status. Paths and all parts embed the same base, which holds the configuration,
// the clock and the lock. Paths also changes fields of the parts directly, either with
// the lock held or in New.
//
// # Concurrency
//
// One lock, base.mu, guards all parts, because peering is a single state machine and
// its effects must be applied in order. "The caller holds mu" in a comment refers to
// this lock. forwarder.mu, inbox.mu, pauses.mu and Quality.gaugesMu are leaf locks: no
// other lock is acquired while one of them is held.
//
// All exported methods are safe for concurrent use, and the caller may hold its own
// locks. Under base.mu, the package acquires only the leaf locks and the locks of lower
// packages, such as roster, tunnel and websocket. Run calls SendJoin and the On
// callbacks of Config one at a time, with no lock held.
//
// Functions that run on wireguard-go's goroutines (receive, forward, and the tunnel's
// other callbacks) must not block, because a caller that holds base.mu may be waiting
// for that goroutine. They leave a request for Run in the inbox or in a queue instead.
package paths
