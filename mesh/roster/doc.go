// Package roster has the signed node records, in which members describe themselves.
// It decides which of two records of a node is newer, keeps the newest of each node, and
// makes the list of members to store on disk.
// This package is part of the agent, and is not designed for use in other programs.
//
// It is pure: no clock, no socket, no file, no goroutine. It does not know which members
// are alive (gossip does) nor how to reach them (peering does).
//
// # Wire form of a record
//
//	record    = body ‖ signature (64 bytes), at most 512 bytes together
//	body      = CBOR map (RFC 8949), core deterministic encoding (section 4.2.1)
//	signature = Ed25519 by the identity key in the body, in the context
//	            "serialspan node record v1", of cluster ID (16 bytes) ‖ body
//
//	key  value
//	 1   name: text, 1 to 63 bytes
//	 2   identity key: 32 bytes (Ed25519, RFC 8032)
//	 3   WireGuard public key of this start: 32 bytes (X25519, RFC 7748)
//	 4   start: 16 random bytes, one value per process
//	 5   epoch: unsigned, a boot counter kept on disk
//	 6   sequence: unsigned, counts the records of one epoch
//	 7   KubeSpan address: 16 bytes; absent: none
//	 8   endpoints: 1 to 8 byte strings of address ‖ port (big endian), 6 bytes
//	     for IPv4 and 18 for IPv6; absent: none
//	 9   software version: text, 1 to 24 bytes; absent: unknown
//	10   relay: true if the node passes messages on for others; absent: it does not
//	11   home relays: the first 2 bytes of the NodeIDs of 1 to 3 relays, best first;
//	     absent: it has none. A home relay is one to which the node, behind a router,
//	     keeps a path open, so that others can always reach it there
//	12   leaving: true in the last record of a node that is stopped properly;
//	     absent: it goes on running
//	13   requires: unsigned, the lowest protocol level (Level) that a member needs
//	     to speak with this one; absent: any
//	14   claim: bytes, flags (1) ‖ age in ms (8, big endian) ‖ the first 4 bytes of the
//	     starts of 0 to 4 rivals. Flags: 1 other board, 2 met, 4 waiting. See Claim;
//	     absent: the node is on its own board, and knows of no rival
//	15   WebSocket: text, the URL at which the node accepts WebSockets, 1 to 56 bytes;
//	     absent: it announces none
//	16   metered: true if the node's line is paid by the byte; key 10 is absent then
//	17   hub: true if the node offers to be the hub of the members that join through it
//	18   ephemeral: true if the node's identity is short-lived; keys 10 and 17 are absent then
//
// The largest record without a URL has 480 bytes: 66 (name) + 2·35 (keys) + 18
// (start) + 2·10 (epoch, sequence) + 18 (KubeSpan) + 154 (endpoints) + 27
// (version) + 4 (relay, hub) + 8 (home relays) + 2 (leaving) + 28 (claim) + 1 (map) + 64 (signature).
// A record must fit into memberlist's 512 bytes of meta, and two records into the 1200
// bytes of a join datagram. So 32 bytes are left. A URL takes up to 59; if they
// are not there, the last endpoints make room.
//
// Other keys, which must be unsigned integers, are allowed and ignored. Members verify the
// body and pass it on byte for byte, so records of newer versions pass through older
// members unchanged. The cluster ID is signed but not sent: so a record of one cluster
// never verifies in another.
//
// Key 13 is for a later version that can't speak with older ones any more: their status
// then tells people which machine to update.
//
// # Order
//
// The newer of two records of a node is the one with the larger (epoch, sequence); no clock
// is involved. If these are equal, it is the one whose wire form has the larger SHA-256. So
// every member keeps the same record, whatever the order in which they arrive.
//
// # Members list on disk
//
//	members = "serialspan members 1\n" ‖ { length (2 bytes, big endian) ‖ record }
//
// at most 4096 records. Each record carries its own signature, so the list
// needs no checksum.
package roster
