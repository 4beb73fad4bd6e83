// Package handover passes PTYs from a running process to the process that replaces it, as in a
// Kubernetes rolling update. (When a process is restarted instead, the service manager keeps its PTYs.)
// Both processes use a Store as their attach.FileStore.
// This package is part of the agent, and is not designed for use in other programs.
//
//	successor                                          predecessor
//	Open   connect to the socket ──────────────────▶   Run stops its attachments, which
//	                                                   suspends their sessions
//	       ◀────────── name + its files, for each name
//	       ◀────────── "." + the socket itself
//	       "taken" ────────────────────────────────▶
//	       ◀──────────────────────────────── "yours"   Run returns, and the process may exit
//	Run    its attachments continue
//
// The socket is a UNIX socket of type SOCK_SEQPACKET. Each message above is one packet, and SCM_RIGHTS
// (unix(7)) carries the files. Each side checks that the other runs as the same user or as root.
//
// # If a process dies
//
// Only the process that currently uses the PTYs listens on the socket.
//
//   - If the successor dies before "yours", the predecessor's attachments continue, as after a
//     restart.
//   - If the predecessor is killed during the handover, the successor reconnects and finds no
//     listener. It continues with the PTYs that it has received.
//   - If the predecessor is killed before the handover, or exits without a successor, its PTYs
//     close. Their programs are hung up, and the successor creates new PTYs.
//
// # Goroutines
//
// Run starts one goroutine that waits for a successor. That goroutine has finished when Run returns.
package handover
