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
// # Restarts
//
// With Config.Files, the next process takes over PTYs, virtual USB sticks and the clients of raw TCP
// ports and UNIX sockets, with their sessions and the bytes in flight.
//
// # Goroutines
//
// Attacher.Run has one goroutine per attachment and one per Use. The package of each kind documents its
// additional goroutines. They all end with Run's context, and Run waits for them before it returns.
package attach
