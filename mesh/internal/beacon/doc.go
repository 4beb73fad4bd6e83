// Package beacon lets agents on the same link find each other without configuration, if they have the
// same cluster secret. A beacon says only "a member listens on this UDP port, at the source address of
// this datagram". The join handshake then finds out who the sender is, and whether it is a member.
//
// An attacker can record and replay a beacon, so a beacon is only a suggestion to try a join handshake
// with an address. The same beacon is accepted only a few times, and the rate and number of suggestions
// are limited (machine.go). The address must also belong to the link on which the beacon arrived.
//
// Beacons do not use the mesh's socket. They have their own sockets, one for each IP family, on UDP
// port 51822. They are sent to these multicast groups:
//
//	IPv6  ff12::d370:616e    link-local scope, transient (RFC 4291 section 2.7),
//	                         a group ID for dynamic use (RFC 3307 section 4.3)
//	IPv4  239.255.83.83      local scope (RFC 2365 section 6.1), TTL 1
//
// Beacons are sent only to the groups, so an outsider never gets a response. Other hosts on the link
// can see that agents exist and how often they send. They cannot learn the secret, the cluster, names,
// ports or NodeIDs, and can recognise an agent only by its address.
//
// Wire layout, 72 bytes always:
//
//	 0 24  random nonce
//	24 48  XChaCha20-Poly1305 over the 32 bytes below; additional data
//	       "serialspan beacon v1"; key: identity.Secret.BeaconKey
//
//	 0  1  protocol version, 1; Open rejects any other version
//	 1  1  reserved: sent as zero, and ignored
//	 2  2  UDP port of the mesh's socket, big endian, not 0
//	 4 16  start: random for each process. It lets an agent recognise its own
//	       beacons, and lets others see that the agent has restarted
//	20 12  reserved: sent as zero, and ignored
//
// When beacons are sent:
//
//	at start and when links change  at 0, 0.25, 1.25 and 4.25 s
//	then                            every 22.5 to 37.5 s
//	when a new agent appears        once more, 50 to 300 ms later, at most one a second
//
// Beacon.Run owns the goroutines that read the two sockets, and waits for them before it returns.
// Machine and the codec do no I/O and read no clock.
package beacon
