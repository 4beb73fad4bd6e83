// Package registry tracks the cluster's devices. It merges the messages in which owners
// publish their devices, and resolves device names. Programs that use bridge/client need only its
// types, such as [Device].
//
// It performs no I/O, starts no goroutines and reads no clock. The agent's package registrysync
// exchanges the messages between members.
//
// # Messages
//
// An owner signs each of its messages, so any member can verify, store and forward them:
//
//	kind (1) ‖ CBOR body ‖ Ed25519 signature (64)
//
//	1    entry  one device; at most 1000 bytes
//	2    list   the names and versions of all devices of an owner
//	3    hint   there is a new list, which is too large to broadcast
//	128… ignored, for later versions
//
// The signature covers cluster ID ‖ body, with a separate context for each kind. Bodies
// are maps with integer keys in core deterministic encoding (RFC 8949 section 4.2.1).
// Unknown keys are preserved and forwarded.
//
//	all     1 owner's identity key (32 bytes)   2 epoch   3 sequence
//	entry   4 name  5 hardware {1 vid 2 pid 3 serial 4 interface 5 port 6 path}
//	        6 kind  7 profile  8 capabilities  9 line settings  10 labels
//	        11 state  12 user (NodeID)  13 detail  14 product  15 has a twin
//	        16 line settings of the rule  17 USB {1 maker 2 release 3 class 4 port}
//	        18 why it is silent  23 long hold, in seconds  24 predecessor {1 serial 2 port}
//	        25 protection {1 record 2 max stale, in ns 3 the same to the device 4 protocol 5 line 6 restricted
//	                       7 revision 8 radio kind behind the max stale 9 the same for the line 10 line is for any model}
//	        26 is a spare  27 is portable  28 is declared
//	list    4 [[name, epoch, sequence], ...] sorted by name
//	        5 [standby {1 name 2 address 3 role 4 term 5 turn 6 trusts 7 allow 8 allow to read}, ...]
//	        6 [sighting {1 owner (NodeID) 2 name 3 port}, ...]
//
// # Merge
//
// A version is (epoch, sequence). Each owner has one counter for all its entries and
// lists. Of two entries for the same device, or two lists from the same owner, the higher
// version wins. If the versions are equal, the message with the larger SHA-256 wins.
// Given the owner's newest list L, an entry e is live if and only if
//
//	L.version < e.version   or   L contains exactly (e.name, e.version)
//
// Other entries are dropped, with one exception. If L lists a different version of a device, the old
// entry stays until the listed one arrives, so that the name keeps resolving in between.
// Such an entry is ignored when replicas are compared.
//
// An owner therefore adds or changes a device with an entry, and removes devices with a list. If all
// owners follow these rules, the merge is commutative, associative and idempotent. If one does not,
// for example because two hosts share an identity, exchanging digests still makes any two replicas
// equal. No owner can change another owner's messages.
//
// # Name resolution
//
// A name resolves to at most one stick, and each host decides this for itself. It remembers which stick
// it opened under each name, and on which host ([Opened]), much as ssh remembers host keys.
// [Registry.Find] has the full rules.
//
//	query                       result
//	a name, for the first time  the only stick with that name, or nothing if there are two
//	a name opened before        the same stick on the same host, that host's new stick with the name,
//	                            or the same stick on a different host
//	name@7f3a…, with a NodeID   only the stick with that name on that host
//
// Two entries are the same stick if they have the same USB IDs, interface and serial number,
// and at most one is plugged in. Many sticks have no unique serial number, so only their host can
// recognise them, by their USB port. The same applies if the host knows of a second stick with
// the same number ([Device.HasTwin]).
//
// # Standby hosts
//
// Each host that can take over a gateway has a [Standby] in its list. Only the active host has an entry. After a
// takeover, the offline host's entry stays,
// but matches only queries that name that host. The registry does not decide which host is active.
package registry
