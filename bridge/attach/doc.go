// Package attach is the consumer's side of the bridge. An Attacher makes devices of any node
// usable for applications on this machine: as a PTY or a virtual USB stick with a symbolic link
// to it, a TCP port, an RFC 2217 port, a Modbus TCP port, or a UNIX socket.
// A client.AttachmentSpec describes each attachment.
// Package use opens and keeps the sessions. Go programs use package client instead.
//
//	application ── PTY, TCP client ── attachment ── use.Use ── link.Link ══ stream ══ owner
//
// # Line settings of a PTY
//
// An untouched PTY shows the attachment's line, else that of the device's rule, and a session
// begins with the same. Once an application has called tcsetattr, even with equal values, the
// PTY's settings go with every open. They also pass to the PTY that replaces a hung-up one.
// On a shared device each tcsetattr sets the line, and so does each open of a PTY that is
// touched or has the attachment's line.
//
// # Restarts
//
// With Config.Files, the next process takes over the terminals of PTY attachments, their
// sessions, and the bytes that are on their way. A record has what it needs to know.
//
// # Goroutines
//
// Attacher.Run has one goroutine per attachment (the reader of a PTY, or a listener) and one
// per use (the reader of the stream). A PTY has one more that follows the device's rule.
// A virtual USB stick has three more; see usbStick.
// Each client of a listener has one, one more while it
// has the device, two more for RFC 2217, and with busy "share" one more while it has a backlog.
// All end with Run's context, and Run joins them
// before it returns.
package attach
