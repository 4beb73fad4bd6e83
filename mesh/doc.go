// Package mesh connects agents into one encrypted network. It discovers the other members, tracks
// which of them are online, and opens streams to them by NodeID. It is independent of serial devices.
//
// A Mesh needs a cluster secret, a state directory and one open UDP socket:
//
//	store, err := mesh.OpenStore(dir, machineID)
//	socket, err := mesh.ListenUDP(":51821")
//	m, err := mesh.New(mesh.Config{Store: store, Secret: secret, Name: "garage", Socket: socket,
//		Join: []string{"cloud.example.net"}, Protocols: []string{"chat/1"}})
//	go m.Run(ctx)
//	conn, err := m.Dial(ctx, member, "chat/1")
//
// Package meshtest runs whole clusters in memory and in virtual time.
//
// # Components
//
// This package connects the following components from mesh/internal:
//
//	members   the signed record and the state of each member
//	trust     cluster secrets, their rotation, and removed hosts
//	contact   join handshakes, invitations and LAN discovery
//	paths     the route to each member: direct, KubeSpan, relay or WebSocket
//	quicnet   QUIC streams over those paths
//	gossip    failure detection and broadcasts over those paths
//	recovery  the pace at which a hub reconnects its members
//
// # Joining a cluster
//
// [New] signs this host's record with a new WireGuard key and the next epoch. [Mesh.Run] sends a join
// handshake to the known addresses, and exchanges records with each member that responds. It then
// probes that member's addresses to find a path, and exchanges member lists over a first stream.
// From then on, gossip delivers the records of all members. A site that joins through a hub
// ([Config.Hub]) gets those updates from the hub, and connects to other sites on demand.
//
// # Concurrency
//
// All methods are safe for concurrent use. Run starts all goroutines, and waits for them before it returns.
// Each component has its own lock, and holds it only briefly. While members holds its lock, it may call
// paths, trust and the roster. It must not call quicnet or gossip, because they call members.
package mesh
