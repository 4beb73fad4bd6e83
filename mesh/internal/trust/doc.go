// Package trust decides which hosts belong to the cluster, and keeps that decision consistent on all members.
// It keeps two things, both in memory and in the state directory:
//
//	secrets    the cluster secret in use, older ones, and possibly the next one   (package keyring)
//	removals   signed statements that a host is no longer a member               (package removal)
//
// Trust holds both, and carries out the comparisons. Its four parts each have state of their own:
//
//	Scheduler    when to compare with which member, and when to send a hint   (plan.go, news.go, delivery.go)
//	Rotator      the rotations that this host begins                          (rotate.go, drop.go)
//	Exclusions   the removals by hosts that have issued an accepted secret    (exclusion.go)
//	Roll         which key each host must prove                               (roll.go)
//
// # Synchronisation
//
// In a comparison, two members list their secrets and removals on a dedicated stream, and send each other
// what is missing (compare.go). Package admission defines the messages. A member compares
//
//   - with each member that it joins through, or that joins through it,
//   - with a member whose path has returned after an outage (Scheduler.PathBack),
//   - with a member whose hint differs from its own state,
//   - with a random member, about every 15 minutes.
//
// A hint is a digest of a member's secrets and removals. Gossip carries hints and removals, but never secrets
// (plan.go).
//
// # Rotation
//
// The member on which Rotator.Rotate was called first sends the new secret to every member that it can reach. It then
// puts the secret in use, and tells them to do the same. A member that was offline receives the secret when it
// returns, however many rotations it has missed, unless one of them has dropped its own secret. A host that is given a newer
// secret by hand accepts no older one until a member has sent it the removals (keys.go).
//
// A secret that drops the older ones is put in use only if every member that is online has confirmed it.
// Otherwise a secret that drops nothing supersedes it (drop.go).
//
// A member sends no secrets to a host that was removed by the issuer of one of those secrets. This applies
// even if the member does not honour that removal. A member without administrators also treats such a host as
// removed (exclusion.go), until that issuer is removed and the host has proved a newer secret (verdict.go).
//
// The key of a removal travels with the list of the members at that time. A host that is not on it gets neither secrets
// nor streams until it has proved that key, or a newer one (roll.go). Nobody is left waiting for such a key if its issuer
// fails: the members put it in use themselves. Comparisons also spread the members that have been offline for long, so
// that every remover can list them (absent.go).
//
// The members put a failed issuer's key in use after 30 s. If both sides of a network split have rotated, the remover rotates
// again when they meet.
// A member that has confirmed a drop can rejoin even if it goes offline before the switch. A flood of join messages can delay a host
// that has missed more than one rotation, because the members limit how often they try the older secrets.
//
// # Removal
//
// A member disconnects from a removed host in three steps, so that the host can still learn the reason. It
// first ends the sessions, then closes the connections, and finally forgets the host (remove.go).
//
// # Concurrency
//
// All methods are safe for concurrent use. Run owns the goroutines. Trust.mu also guards the state of the
// four parts. It is held only briefly, and Admins is the only function of Config that is called while it is
// held. The other functions may call Trust, but OnKeys and OnSecret must not change secrets or removals.
package trust
