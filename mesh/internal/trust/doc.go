// Package trust decides which nodes belong to the cluster, and makes that the
// same on all members. It keeps two things, in memory and in the state directory:
//
//	the cluster's secrets: one in use, older ones, perhaps the next one   (package keyring)
//	the removals: signed statements that a node is no member any more    (package removal)
//
// # How members come to hold the same
//
// Two members compare what they hold over a stream of their own, and give each
// other what is missing (compare.go; the messages are in package admission). A
// member compares
//
//   - with each member that it joins through, or that joins through it,
//   - with a member whose path is back after an outage (PathBack in plan.go),
//   - with a member that holds something else, as its hint says,
//   - with a member chosen at random, every 15 minutes or so.
//
// Gossip carries hints and removals, never secrets (plan.go). A hint is a digest
// of what a member holds.
//
// # Rotation
//
// The member where Rotate was called first gives the new secret to every member
// that it can reach. Then it puts the secret in use, and tells them so. A member
// that was away gets the secret when it is back, if its own is still accepted.
//
// No member gives secrets to a node that the issuer of one of its secrets has removed, even
// if it does not honour that removal (exclusion.go).
//
// # Removal
//
// A member disconnects from a removed node in three steps, so that the reason still
// reaches it. First it ends the sessions, then it closes the connections, then it
// forgets everything about the node (remove.go).
//
// # Concurrency
//
// All methods are safe for concurrent use. Run owns the goroutines. Trust.mu is held
// for moments only; of Config's functions only Admins is called meanwhile. The others
// may call Trust again, but OnKeys and OnSecret must not change secrets or removals.
package trust
