// Package attach is the consumer's side of the bridge. An Attacher makes devices of any node
// usable for applications on this machine: as a PTY or a virtual USB stick with a symbolic link
// to it, a TCP port, an RFC 2217 port, a Modbus TCP port, or a UNIX socket.
// A client.AttachmentSpec describes each attachment.
// Package use opens and keeps the sessions. Go programs use package client instead.
// This package is part of the agent, and is not designed for use in other programs.
//
//	application ── PTY, TCP client ── attachment ── use.Use ── link.Link ══ stream ══ owner
//
// This package manages the set of attachments. Each kind is a package below internal, with the
// interface local.Side:
//
//	ptyport     PTY                           with tty and record
//	usbport     virtual USB stick             with tty and record
//	streamport  TCP, RFC 2217, UNIX socket    with listener and unixsocket
//	modbusport  Modbus TCP                    with listener
//
// # Restarts
//
// With Config.Files, the next process takes over PTYs and virtual USB sticks, their sessions, and
// the bytes that are on their way.
//
// # Goroutines
//
// Attacher.Run has one goroutine per attachment and one per use. The package of each kind lists its
// further ones. All end with Run's context, and Run joins them before it returns.
package attach
