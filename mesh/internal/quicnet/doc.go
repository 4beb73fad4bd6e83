// Package quicnet provides streams between members. Dial opens a stream to a NodeID for a named
// protocol, and Accept returns the incoming streams of a protocol. This is the only package that
// imports quic-go.
//
// It does not deal with paths, reachability or liveness. It sends its datagrams through a
// net.PacketConn that is addressed by member (package plane). The caller calls Renew when a path
// returns after an outage.
//
// # Connections
//
// Two members share one QUIC connection (RFC 9000), which is established when the first stream is
// opened. Each side presents a certificate that is self-signed with its Ed25519 identity key.
// VerifyConnection compares the NodeID of that key with the NodeID in the plane address. It does not
// check dates, names or authorities, and session tickets and 0-RTT are disabled. Connections therefore
// work even if a clock is set to 1970 or 2100.
//
// If a pair of members has several connections, two numbers decide which one stays:
//
//   - The instance is 16 random bytes per process, sent as the serial number of the certificate. A
//     connection from a different instance means that the peer has restarted, so all older connections
//     are closed.
//   - The round is a counter for each pair of members. A dialer uses the highest round that it knows,
//     plus one.
//
// The server name in the TLS ClientHello carries "<round>-<floor>-<tag>" in hexadecimal. The floor
// means that the dialer has given up all connections with a lower round. The tag is four bytes of the
// acceptor's instance, as last seen by the dialer. If the acceptor has restarted since then, the tag
// does not match. The acceptor then ignores the floor, because its rounds have started again from zero.
//
// New streams use the connection with the highest round. If both sides dial at the same time, two
// connections have the same round, and the one that the smaller NodeID dialed wins. Both sides
// therefore choose the same connection, whichever arrives first. The other connection drains: its
// streams continue until they are closed. Connections below the peer's floor are closed immediately.
//
// A peer that has restarted responds to packets of its old connections with stateless resets (RFC 9000
// section 10.3). The reset key is derived from the identity, so a restart does not change it.
//
// # Kept connections
//
// A handshake transfers 4 kB, which takes seconds on a slow link. So a connection is marked as kept
// once it has carried a stream of Config.KeptProtocols, or one opened by Connect. An idle kept
// connection sends nothing, and ends after a day. All other connections end after idleTimeout without a
// received packet. So does a kept connection that has an open stream, or is waiting for an
// acknowledgement.
//
// QUIC has only one idle timeout, so we set that to a day, and Run enforces the shorter one.
//
// The peer of a kept connection does not notice an outage. It would therefore accept a request that
// WireGuard or a proxy delivers minutes late, such as a request to reset a device. To prevent this,
// each stream header is followed by the age of the connection, which the acceptor compares with its own
// value. If the header is late, the acceptor closes the connection and discards the stream. Both sides
// measure the age with a monotonic clock.
//
// # Streams
//
// The dialer writes a header of 32 bytes: the length of the protocol name (1 to 31), the name, and zero
// padding. The padding is needed because a restarted peer sends a stateless reset only in response to
// packets longer than 42 bytes. With the ALPN name serialspan/2, the header is followed by the
// connection's age in seconds (4 bytes, big endian). The codes for stream resets and connection closes
// are in errors.go. Existing codes must never change.
//
// Using QUIC datagrams (RFC 9221) instead of streams would save 0.04 ms, but would need a third more
// packets and a fifth more CPU time.
//
// # Goroutines
//
// New starts no goroutines. Run owns the transport and the listener. It also owns two goroutines for
// each connection, one for each stream whose header has not arrived yet, one for each dial, and one
// that checks for silent connections. It stops them all before it returns. The whole package works
// under testing/synctest.
package quicnet
