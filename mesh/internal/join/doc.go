// Package join implements the join handshake. A host that holds the cluster secret uses it to exchange
// signed node records with a member, before there is a tunnel between them.
//
// The package is a state machine that consumes and produces datagrams. The caller passes in the time,
// as the duration since the process started. The package opens no socket, logs nothing and starts no
// goroutine. The caller decides when to try which address, and what to do with a record. A completed
// handshake proves that the peer holds the secret, the identity key of its record, and the WireGuard
// key in that record.
//
// # Handshake
//
// The protocol is Noise_XXpsk0_25519_ChaChaPoly_BLAKE2s (Noise Protocol Framework revision 34, section
// 7.5 for XX, section 9 for the psk). The prologue is "serialspan join v1" ‖ cluster ID, and the psk is
// the secret's join key. The static key is the host's current WireGuard key. It must match the key in
// the host's record, which is signed with its identity key.
//
//	joiner                                              member
//	  [5][id 4][e, payload 1, padded: 1200 in all] ──▶    opens with the join key only
//	  ◀── [6][joiner's id 4][member's id 4][e, ee, s, es, payload 2]
//	done; [7][member's id 4][s, se, payload 3] ───▶       done
//
// IDs are random, and each side uses only the ID that it generated to look up a handshake. A payload is
// one CBOR map (RFC 8949) with integer keys. In message 1, it is followed by zero padding. "Joiner" and
// "member" are the names of the two roles, so the joiner may already be a member.
//
//	key  payload  value
//	 1     1, 2   protocol version, 1. Any other version is refused, so a later
//	              release that only adds optional keys keeps version 1
//	 2     1, 2   the sender's node record (package roster)
//	 3     2, 3   the receiver's address as the sender sees it: address ‖ port, 6 or 18 bytes
//	 4     2      newest record of the joiner that the member holds, if it is
//	              not the one in payload 1
//	 5     2      refusal code, absent or 0: none. A refusal has no keys but 1,
//	              5 and 6, and ends the handshake
//	 6     2      with refusals 3 and 5 (old secret): key number of the secret
//	              in use
//	 7     1      from a guest only: its name
//	 8     2      to a guest only: the text of the cluster secret
//	 9     2      with key 4: 1 if the member forwards identity challenges to the process
//	              of that record, 2 if it considers that process dead (HeldState)
//	10     1      true if the joiner is starting (Config.Starting)
//
// Unknown keys are ignored.
//
// # Older secrets
//
// After a rotation, a member knows several join keys (SetKeys), and decrypts message 1 with whichever
// one matches. There are three cases:
//
//   - The key belongs to the current secret: the joiner may join.
//   - The key is older: the joiner may join if it was a member while that key was in use.
//   - The key is too old: the joiner is refused, and learns that its secret is too old.
//
// If a joiner gets no response, it may try an older key itself, because the other side may have missed
// the rotation.
//
// # Invitations
//
// A guest is a host that has an invitation (identity.Invitation) but not the secret. It uses the same
// handshake, with the JoinKey and Cluster of the invitation's key, but stops after message 2. That
// message contains the cluster secret, and only the guest's ephemeral key can decrypt it. The guest
// then joins with the secret, like any other host. A guest's handshake ID is the first 4 bytes of the
// invitation's Cluster.
//
// The one-time key has 128 random bits, so nobody can guess it from recorded messages. An invitation is
// valid for a single message 1. An identical repeat gets the same response, because the first response
// may have been lost. A different message 1 with the same invitation is refused with code 6. An unknown
// or expired invitation gets no response.
//
// # Silence and floods
//
// A message that cannot be decrypted gets no response, so the port looks dead to outsiders. Message 2
// is shorter than message 1, so the port cannot be used for traffic amplification.
//
// A process responds to a replayed message 1 at most once. It remembers the ephemeral keys that it has
// responded to for longer than a handshake lasts. The response is also useless without the ephemeral
// private key.
//
// The constants in limits.go limit all stored state. A stray datagram does not end a handshake in
// progress: after a failed decryption, the Noise state is rebuilt from its inputs.
//
// # Lost messages
//
// The package has no retransmission timers. Instead, the caller retries with a new message 1. If
// message 2 arrives again, the joiner resends the identical message 3. The member ignores a repeated
// message 3. If message 3 is lost, the member does not learn about the joiner. No path is established
// then, and the joiner starts again.
package join
