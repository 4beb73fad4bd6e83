// Package handover passes terminals from a program to the program that replaces it, while both run,
// as in a rolling update of Kubernetes. (For a restarted program, the service manager keeps the
// terminals instead.) Both programs use a Store as their attach.FileStore.
// This package is part of the agent, and is not designed for use in other programs.
//
//	successor                                          predecessor
//	Open   connect to the socket ──────────────────▶   Run ends its attachments: their
//	                                                   sessions are suspended
//	       ◀────────── name + its files, for each name
//	       ◀────────── "." + the socket itself
//	       "taken" ────────────────────────────────▶
//	       ◀──────────────────────────────── "yours"   Run returns, the program may end
//	Run    its attachments go on
//
// The socket is a UNIX socket for packets. Each arrow above is one packet; SCM_RIGHTS (unix(7))
// carries the files. Each side checks that the other runs as the same user or as root.
//
// # When one of them dies
//
// The program that uses the terminals listens at the socket, and no other does.
//
//   - The successor dies before "yours": the predecessor's attachments go on, as after a
//     restart.
//   - The predecessor is killed during the handover: the successor connects again, finds that
//     nobody listens, and goes on with the terminals that it has received.
//   - The predecessor is killed before the handover, or ends without a successor: its terminals
//     close. Their applications are hung up, and the successor makes new terminals.
//
// # Goroutines
//
// Run has one goroutine that waits for a successor, and joins it.
package handover
