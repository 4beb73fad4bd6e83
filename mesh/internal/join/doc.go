// Package join is the join handshake: how a node that holds the cluster secret
// and a member get each other's signed node records, before there is a tunnel.
//
// It is a pure machine: datagrams in, datagrams out; the caller passes in the time, as the
// duration since the process started. It opens no socket, logs nothing and starts no
// goroutine. The caller decides when to try which address, and what to do with a record.
// After a handshake it is certain that the peer holds the secret, the identity key of its
// record and the WireGuard key in it.
//
// # Handshake
//
// Noise_XXpsk0_25519_ChaChaPoly_BLAKE2s (Noise Protocol Framework revision 34,
// section 7.5 for XX, 9 for the psk), prologue "serialspan join v1" ‖ cluster
// ID, psk = the secret's join key. The static key is the node's WireGuard key
// of this start and must be the one in its record, which its identity signed.
//
//	joiner                                              member
//	  [5][id 4][e, payload 1, padded: 1200 in all] ──▶    opens with the join key only
//	  ◀── [6][joiner's id 4][member's id 4][e, ee, s, es, payload 2]
//	done; [7][member's id 4][s, se, payload 3] ───▶       done
//
// Ids are random; only the side that drew an id uses it. A payload is one CBOR map (RFC
// 8949) with integer keys. In message 1 zero bytes follow it. "Joiner" and "member" are
// the two sides of the handshake; the joiner may be a member already.
//
//	key  payload  value
//	 1     1, 2   protocol version, 1. Another one is refused: a later version that adds
//	              keys, and can do without them, stays with 1
//	 2     1, 2   the sender's node record (package roster)
//	 3     2, 3   where the sender sees the other: address ‖ port, 6 or 18 bytes
//	 4     2      newest record of the joiner that the member holds, if it is
//	              not the one in payload 1
//	 5     2      refusal code, absent or 0: none. A refusal has no keys but 1,
//	              5 and 6, and ends the handshake
//	 6     2      with refusals 3 and 5 (old secret): key number of the secret
//	              in use
//	 7     1      from a guest only: its name
//	 8     2      to a guest only: the text of the cluster secret
//	 9     2      with key 4: 1 if the member passes questions on to the process
//	              of that record, 2 if it takes that process for dead (HeldState)
//	10     1      true if the joiner is starting (Config.Starting)
//
// Unknown keys are ignored.
//
// # Older secrets
//
// After a rotation a member knows several join keys (SetKeys), and opens message 1 with the
// one that fits. There are three cases:
//
//   - The key is that of the secret in use: the joiner may join.
//   - The key is older: the joiner may join if it was a member while that key was in use.
//   - The key is too old: the joiner is refused, and learns that its secret is too old.
//
// If a node gets no answer, it may try an older key itself: perhaps the other side has
// missed the rotation.
//
// # Invitations
//
// A guest is a machine that has an invitation (identity.Invitation) but not the secret.
// Its handshake is the same, but uses JoinKey and Cluster of the invitation's key, and
// ends with message 2. That contains the cluster secret; only the guest's ephemeral key
// can open it. Then the guest joins with the secret like every other node. A guest's
// handshake id is the first 4 bytes of the invitation's Cluster.
//
// The one-time key has 128 random bits, so nobody can guess it from recorded messages.
// An invitation is good for one message 1. A repeat of the same message gets the same
// answer, because the first answer may be lost. Another message 1 with the same
// invitation is refused with code 6. With an unknown or expired invitation there is no
// answer.
//
// # Silence and floods
//
// A message that does not open gets no answer, so to strangers the port looks dead.
// Message 2 is shorter than message 1, so the port amplifies nobody's traffic.
//
// A process answers a recorded message 1 at most once: for longer than a handshake
// lasts, it remembers the ephemeral keys that it has answered. And the answer is useless
// without the ephemeral private key.
//
// The constants in limits.go bound all that is kept. Stray input never ends a handshake
// under way: after a message that does not open, the Noise state is rebuilt from its
// inputs.
//
// # Lost messages
//
// The package repeats nothing by a timer: the caller tries again with a new message 1. If
// message 2 comes again, the joiner repeats message 3 byte for byte. The member ignores a
// repeated message 3. If message 3 is lost, the member does not know the joiner, so no path
// comes up, and the joiner begins again.
package join
