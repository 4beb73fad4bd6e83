// Package contact makes the first contact between this node and other members, by join
// handshakes (package join), and makes it again while members are missing: memberlist
// does not heal partitions.
//
// It tries these addresses:
//
//	seeds       the addresses in the configuration; a URL among them is dialled
//	members     the addresses in the records of members that are not alive
//	KubeSpan    the other nodes of the KubeSpan that this host is in
//	beacons     addresses on the same link where a holder of the secret sends beacons
//
// While no other member is alive, it tries often at first, then every 30 s. Else it looks
// every 30 s for seeds and members that are missing.
//
// A process completes no handshake while another one may have its identity (rivals.go).
//
// It also makes invitations, for machines that do not have the cluster secret yet, and
// uses them (invite.go).
//
// All methods are safe for concurrent use. Run owns the goroutines.
package contact
