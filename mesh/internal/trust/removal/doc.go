// Package removal implements the signed statements that a host is no longer a member. A removal cannot be
// revoked, so a removed host needs a new identity to return. The package uses no files, no network and no clock.
//
// The caller decides whose statements to honour. Each member honours its own statements, and those of the
// administrators in its configuration.
//
// A statement has this format:
//
//	CBOR map (RFC 8949 section 4.2.1) ‖ Ed25519 signature (64), at most 256 bytes
//	 1  version, 1
//	 2  NodeID of the removed host, 16 bytes
//	 3  public identity key of the issuer, 32 bytes
//	 4  display name of the removed host, at most 63 bytes; may be absent
//	 5  key number of the issuer's newest secret; absent up to release 0.11.0
//
// The signature covers cluster ID ‖ map, in the context "serialspan removal v1". Unknown keys are ignored.
//
// Set.Marshal writes one statement per line, in hexadecimal. A line that begins with '#' is a comment.
package removal
