// Package attach is the consumer's side of the bridge. An Attacher makes the devices of any host
// available to programs on this host. A device can appear as a PTY or a virtual USB stick with a
// symbolic link to it, as a TCP, RFC 2217 or Modbus TCP port, or as a UNIX socket. A
// client.AttachmentSpec describes each attachment. Package use opens and maintains the sessions, with
// one use.Use for as long as a program has the attachment open. Go programs should use package client
// instead.
// This package is part of the agent, and is not designed for use in other programs.
//
//	application ── PTY, TCP client ── attachment ── use.Use ── link.Consumer ══ stream ══ owner
//
// This package manages the set of attachments. Each kind of attachment has its own package below
// internal, which implements local.Side:
//
//	ptyport     PTY                           with tty and record
//	usbport     virtual USB stick             with tty and record
//	streamport  TCP, RFC 2217, UNIX socket    with sockport, unixsocket and clientstore
//	modbusport  Modbus TCP                    with sockport
//
// # A client whose device is absent
//
// A socket's new client waits for an absent device with HangupNever, or with HangupAuto once the attachment has seen that
// the device is not a radio stick. It also waits for a Z-Wave stick that the attachment has used before, for a printer whose
// host is off or whose gateway is silent on a kept connection, and within the hold time of the last session or of the agent's
// start. Otherwise it is disconnected at once while the owner is known to be offline.
//
// # Programs that have exited
//
// An exited program's bytes wait 15 s for the device, or for the hold time in the cases that TestTableOfOutcomes lists.
//
//   - The time counts from the program's open, or from a client's connect. Behind an earlier program, only the time in an
//     outage counts, and not even that while the earlier program has its session, unless a printer was disconnected. A queued
//     client gets at least 3 s to reach the device, so its bytes can be 18 s old.
//   - The bytes wait for the hold time while another program has the PTY open, on a shared socket whose clients come less than
//     5 s apart, and while a client is still sending. A reader extends the wait only on a PTY, and not for a radio stick.
//   - A script that runs while the agent is stopped gets its 15 s when the agent is back.
//   - A printer counts as disconnected between the uses of a gateway with close_unused. On a PTY or a shared socket, a printer
//     behind a gateway counts as off from the open until its return. If its gateway resets the connection just after an outage,
//     the bytes from that outage count as written at its start.
//   - The owner learns of the exit only once it has all the bytes. So a job beyond the 256 KiB of a session is stopped by a
//     hang-up, which HangupOutage and HangupNever do not make.
//   - With an age limit, clients that have closed while they waited share one session, and get no responses. The last one in the
//     queue gets its own.
//
// A pod's attachment remembers the device's kind and hold time only until the node's plugin restarts.
//
// # Restarts
//
// With Config.Files, the next process takes over PTYs, virtual USB sticks and the clients of raw TCP
// ports and UNIX sockets, with their sessions and the bytes in flight. If the keeper is frozen meanwhile, the next process
// creates new PTYs, and what programs wrote to the old ones counts as a gap of unknown size. After a restart in a long outage,
// a new TCP client with HangupNever may have to wait for the old connection's hold time.
//
// # Goroutines
//
// Attacher.Run has one goroutine per attachment and one per Use. The package of each kind documents its
// additional goroutines. They all end with Run's context, and Run waits for them before it returns.
package attach
