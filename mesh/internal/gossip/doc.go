// Package gossip is the membership of the cluster: who is a member, with which
// node record, and whether it is alive. It also floods small messages to all
// members. It is the only importer of memberlist (SWIM with Lifeguard).
//
// A member speaks only for itself. Its record is valid if the member has signed it,
// which Config.Verify checks. It shows that it lives by answers to pings and by a
// newer record, and that it leaves by its last record. If other members say that it
// is dead, that is only a suspicion: the member hears of it and publishes a newer
// record. A member that publishes none for at least 20 s is dead. Members that only
// others have mentioned may not exist: see unmet.go.
//
// # How memberlist is used
//
// A member's name is its NodeID, and its metadata is its signed node record, so
// record and liveness arrive together. Its incarnation is Record.Order, which only
// the member itself can raise. Its address is the mesh address, which follows from
// the NodeID: a name never moves to another address, so memberlist's rules for that
// (DeadNodeReclaimTime) are not needed. Packets go to the plane by NodeID, streams
// over QUIC. Both are sealed here with the gossip key (seal.go).
//
// memberlist believes all that it receives, so vet.go passes on only what our
// members really send, and encodes it anew. memberlist.go says what its messages look
// like. Rumours go along the overlay instead of
// to random members (rumour.go). memberlist's periodic exchange (push/pull) is off:
// Join exchanges the full state once, and later members compare digests (repair.go).
// A partition does not heal by itself: the owner of a Gossip must call Join from time
// to time with members that are not alive.
//
// # Hubs
//
// On a hub and its followers (package topology), news travels through the hub (hubs.go), a
// watcher replaces memberlist's pings (watcher.go), and Join exchanges only what differs (delta.go).
//
// # Frames
//
// What memberlist carries as user messages:
//
//	message   1 ‖ run (8) ‖ counter (4, big endian) ‖ length of name (1) ‖ name ‖ message
//	digest    3 ‖ NodeID of the sender (16) ‖ digest of its members (8) ‖ Config.Digest (8)
//
// run is random per process. A member passes each message that is new to it on to its
// neighbours (overlay.go), several in a packet, but not to those that have sent it the
// message. A digest goes to one neighbour. It is the XOR, over the members that are
// alive, of the first 8 bytes of SHA-256(NodeID ‖ first 8 bytes of SHA-256 of the
// node record). Frames with an unknown first byte are dropped.
//
// # Goroutines
//
// New starts none. memberlist starts some when it is created and has no way to
// join them: Run shuts it down at the end and does not wait. A goroutine that
// still waits for the answer to a ping ends when that times out, within 20 s
// (four probe intervals), and finds only a closed transport. Config's callbacks run
// one at a time on one of Run's goroutines, and may call any method. Meta, Verify,
// Known, Address, Addr and NodeOf are different: they run where packets are read or
// with memberlist's locks held, so they must be quick and must not call this package.
package gossip
