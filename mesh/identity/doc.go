// Package identity holds the values that say who a node is and which cluster
// it belongs to: the Ed25519 identity key and the NodeID hashed from it, the
// mesh address, the cluster secret and the keys derived from that.
//
// It has these values and their text forms. It also reads and writes the two small
// files that keep them (identity.go, provisioned.go, secret.go, private_file.go). It opens no
// socket, reads no clock and starts no goroutine.
//
// Derivations, all with SHA-256 (FIPS 180-4) and HKDF (RFC 5869):
//
//	NodeID       = SHA-256("serialspan node id v1" ‖ 0x00 ‖ Ed25519 public key)[0:16]
//	mesh prefix  = 0xfd ‖ SHA-256("serialspan mesh prefix v1" ‖ 0x00 ‖ cluster ID)[0:7]   (a /64, RFC 4193)
//	mesh address = mesh prefix ‖ NodeID[0:8]
//	join key     = HKDF(key, salt = cluster ID, info = "serialspan join key v1")
//	gossip key   = HKDF(key, salt = cluster ID, info = "serialspan gossip key v1")
//	beacon key   = HKDF(key, salt = cluster ID, info = "serialspan beacon key v1")
//	hand-over key = HKDF(key, salt = cluster ID, info = "serialspan hand-over key v1")
//	secret hash  = SHA-256("serialspan secret hash v1" ‖ 0x00 ‖ text form of the secret)
//
// The text form of a cluster secret is "ssp1" and then, in the alphabet of
// RFC 4648 base32 in lower case without padding:
//
//	cluster ID (16) ‖ key number (4, big endian) ‖ key (32) ‖ checksum (4)
//
// where the checksum is the first four bytes of SHA-256("serialspan secret
// checksum v1" ‖ 0x00 ‖ the 52 bytes before it). So a typing mistake is not taken
// for the secret of another cluster.
//
// The text form of an identity, with which an operator provisions a host, is "ssk1" and then, in the same alphabet:
//
//	Ed25519 seed (32) ‖ SHA-256("serialspan identity checksum v1" ‖ 0x00 ‖ seed)[0:8]
//
// The seed is random. It is never derived from the cluster secret, which every member knows.
//
// The text of an invitation is described at Invitation. It contains a one-time key. The
// keys above are derived from it as from a secret, with these values:
//
//	cluster ID   = SHA-256("serialspan invitation v1" ‖ 0x00 ‖ one-time key)[0:16]
//	key          = one-time key ‖ 16 zero bytes
package identity
