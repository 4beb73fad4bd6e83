// Package registrysync keeps the registry equal to those of the other members. It broadcasts the
// changes of this host. Since broadcasts get lost, it also compares registries over streams.
// Config has the functions that open streams and send broadcasts.
//
// It compares:
//   - at the start, with a few members;
//   - with new members;
//   - with the owner of a list that was too large to broadcast (the owner broadcasts only a hint);
//   - with a member whose digest differs (OnDiffer);
//   - every Interval with a random member.
//
// If a comparison brings only a few new messages, the Engine broadcasts them. All members therefore soon learn
// the devices of a host that has just started, and the changes made during a partition.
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
// After that, both registries are equal, unless a side withholds its messages (Engine.Withhold). If a side sends
// anything else, or nothing for idleTimeout, the stream is closed. The messages that were received until then are
// valid, and are kept.
//
// With a leaf (Config.LeafWith), the same frames cover only the messages of that leaf.
//
// New starts nothing. Run owns all goroutines: the loop, one that accepts, and at most maxDialed +
// maxAccepted exchanges. They have ended when Run returns.
package registrysync
