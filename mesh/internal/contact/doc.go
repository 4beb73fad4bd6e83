// Package contact establishes the first contact between this host and other members, with join handshakes
// (package join). It keeps trying while members are missing, because memberlist does not heal partitions.
//
// It tries these addresses:
//
//	seeds       the join addresses in the configuration; a URL stands for a WebSocket
//	members     the addresses in the records of members that are not alive
//	KubeSpan    the other nodes in this host's KubeSpan
//	beacons     the addresses on the local network from which a holder of the secret sends beacons
//
// While no other member is alive, it retries quickly at first, and later every 30 s. Otherwise it tries the
// missing seeds and members every 30 s.
//
// A process completes no handshake while another process may be using the same identity (rivals.go).
// Package members explains how such clones are detected.
//
// The package also creates and redeems invitations, which are for hosts that do not have the cluster secret
// yet (invite.go).
//
// All methods are safe for concurrent use. Run owns the goroutines.
package contact
