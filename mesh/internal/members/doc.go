// Package members keeps the newest record of each member, and knows who is alive.
//
// # Records
//
// This node signs its own record, and spreads it when it has changed (own.go). The records of others
// come by join handshakes, by gossip (records.go) and from the last run (saved.go). One that came by a handshake
// is verified: the member has shown that it holds the WireGuard key in it.
//
// A member that is gone for Config.ForgetAfter is forgotten, and an ephemeral one much sooner. The
// addresses of a few forgotten members are kept, in case it was this node that was cut off (forgotten.go).
// A hub also keeps the record of each verified member that it takes out of the roster (dormant.go).
//
// # Two processes with one identity
//
// A cloned disk gives two machines one identity. To members the second looks like a restart, so the
// two processes settle it between them (claim.go, carried out by rivals.go):
//
//	           a member holds the record            the rival answers,
//	           of a process that may run            and has the better claim
//	holding ────────────────────────────▶ asking ───────────────────────────▶ waiting
//	 ▲   ▲      no answer, or a worse claim  │                                   │
//	 │   └───────────────────────────────────┘         no answer for 20 s        │
//	 └───────────────────────────────────────────────────────────────────────────┘
//
// Only a process that is holding completes handshakes, spreads its record and serves streams. It goes
// on in a later epoch whenever members hold a newer record, as they also do after a disk was restored.
// It asks nothing if the earlier process has left, had its own address, or is dead for the member. So a
// restart takes no longer.
//
// A question is a record that names the rival (roster.Claim), in the first message of a handshake with
// the rival and with members. Members broadcast it, and so all know of the copy (copies.go):
//
//	question = 0xfe ‖ record
//
// The answer is a record that names the asker. Nobody else can make one, so no member can silence a
// node with an old record. Any process that gets an answer with a better claim waits. Better is, in
// this order: on the recorded board, not waiting, has met a member, did so earlier.
//
// # Who is alive
//
// Gossip says it. But if it takes a member for dead whose path answers, the member counts as alive
// (liveness.go). A member that was just reached may be in another part of a mesh that was cut in two:
// the two exchange memberships then (exchange.go).
//
// # Concurrency
//
// All methods are safe for concurrent use. Members.mu is held for moments only. Of Config, only
// Admits, Paths, OwnAddresses, Roster and OnChange are called meanwhile, and they must not call Members. Run owns
// the goroutines.
package members
