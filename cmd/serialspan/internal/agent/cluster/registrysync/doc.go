// Package registrysync keeps the registry equal to those of the other members. It broadcasts the
// changes of this node. Since broadcasts get lost, it also compares registries over streams.
// Config has the functions that open streams and send broadcasts.
//
// It compares:
//   - at the start, with a few members;
//   - with new members;
//   - with the owner of a list that was too large to broadcast (a hint tells of it);
//   - with a member whose digest differs (OnDiffer);
//   - every Interval with a random member.
//
// If a comparison brings only a few new messages, it broadcasts them. So all members soon know the
// devices of a node that has just started, and the news after a partition.
//
// The sides of an exchange take turns, so neither has to read while it writes. A frame is
// type (1) ‖ length (4, big endian) ‖ payload:
//
//	initiator → responder   ROOT     32-byte hash of the whole registry
//	responder → initiator   SAME     the roots are equal: the end
//	                        DIGEST   one row per owner
//	initiator → responder   MESSAGE… what the responder lacks, then DIGEST
//	responder → initiator   MESSAGE… what the initiator lacks, then END
//
// After that both registries are equal. If a side sends anything else, or nothing for idleTimeout,
// the stream is closed. The messages before that are valid and stay.
//
// New starts nothing. Run owns all goroutines: the loop, one that accepts, and at most maxDialed +
// maxAccepted exchanges. They have ended when Run returns.
package registrysync
