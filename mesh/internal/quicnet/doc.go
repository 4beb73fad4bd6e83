// Package quicnet gives streams between members: Dial a member by NodeID and a
// protocol by name, Accept streams of a protocol. It is the only importer of
// quic-go.
//
// It does not deal with paths, reachability or liveness. Datagrams go to a
// net.PacketConn addressed by member (the plane). When a path is back after an outage,
// the caller calls Renew.
//
// # Connections
//
// Two members share one QUIC connection (RFC 9000). It is made when the first stream is
// opened. Each side shows a certificate that it has signed itself with its Ed25519
// identity key. VerifyConnection compares the NodeID of that key with the NodeID of the
// plane address. It checks nothing else: no dates, names or authorities. Session
// tickets and 0-RTT are off. So a clock in 1970 or 2100 changes nothing.
//
// Two numbers decide which connection of a pair stays:
//
//   - the instance: 16 random bytes per process, the serial number of its
//     certificate. A connection from another instance of a peer means that the
//     peer has restarted: all older connections are closed.
//   - the round: a counter per pair of members. A dialer uses one more than the
//     highest round that it knows.
//
// The server name in the TLS ClientHello carries "<round>-<floor>-<tag>" in
// hexadecimal. floor says that the dialer has given up all connections with a
// smaller round. tag is four bytes of the acceptor's instance, as far as the
// dialer knows it. If the acceptor has restarted, the tag is wrong; its rounds
// began anew, so it ignores the floor.
//
// New streams use the connection with the highest round. If both sides have dialed
// at once, two connections have the same round; then the one that the smaller
// NodeID has dialed is used. So both sides choose the same connection, whatever
// arrives first. The other connection drains: its streams go on until they are
// closed. Connections below the peer's floor are closed at once.
//
// A peer that has restarted answers packets of its old connections with stateless
// resets (RFC 9000 section 10.3). Their key is derived from the identity, so it is
// the same after the restart.
//
// # Kept connections
//
// A handshake has 4 kB, which take seconds on a thin line. So a connection is kept once it has carried a
// stream of Config.KeptProtocols or of Connect. At rest it sends nothing, and ends after a day. All other
// connections end after idleTimeout of silence, and so does a kept one that has a stream or waits
// for an acknowledgement. QUIC has only one idle timeout, so it gets the day, and Run applies the
// shorter one. Members up to 0.3.0 offer 30 s, and QUIC takes the smaller offer. The ALPN name shows which
// kind a peer is.
//
// The peer of a kept connection does not notice an outage. It would accept a request that WireGuard or a
// proxy delivers minutes late, such as one to reset a device. So the age of the connection follows each
// stream's header, and the acceptor compares it with its own. If the header is late, the acceptor closes the
// connection and never passes the stream on. Both ages are monotonic.
//
// # Streams
//
// The dialer writes a header of 32 bytes: the length of the protocol name (1 to
// 31), the name, zeros. The zeros have a purpose: a peer that has restarted answers
// only packets longer than 42 bytes with a stateless reset. With the ALPN name
// serialspan/2, the connection's age in seconds follows the header: 4 bytes, big
// endian. Codes of stream resets and connection closes are in errors.go; they are
// numbered and append-only.
//
// QUIC datagrams (RFC 9221) would save 0.04 ms, but take a third more packets and a fifth more CPU time.
//
// # Goroutines
//
// New starts none. Run owns the transport and the listener. It also owns two
// goroutines for each connection, one for each stream whose header has not come
// yet, one for each dial, and one that looks for silent connections. It ends them all
// before it returns. Everything runs under testing/synctest.
package quicnet
