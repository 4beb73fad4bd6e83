// Package link connects one side of a session (a session.End) to its current stream and to its local
// side. The local side is a Sink, such as a serial port, a PTY or a TCP client. The callers open the
// streams, and decide how long a session survives without one.
//
// The device's host has an Owner, and the program's host a Consumer. Each embeds a Link, which has the
// methods that both sides need, so neither side can call the other's.
//
//	local side                Link                         stream
//	Read  ──▶ SendStamped ──▶ End.Write ─▶ End.Output ──▶ Write
//	Sink  ◀── outlet      ◀── End.Input ◀─ FrameReader ◀── Read
//
// A Link outlives its streams. For each stream, the caller exchanges OPEN and ACCEPT, using Next for the
// offset to resume from. It then calls Connect, which resends what the peer is missing, and Serve, which
// reads the stream until it breaks. Bytes that are sent while there is no stream are buffered. Package
// session has an example of a resume.
//
// Close ends the session and notifies the peer. A Consumer's Suspend and Save preserve the session for
// the next process, which continues it with Restore.
//
// # Goroutines
//
// Serve runs on its caller's goroutine. A Link starts short-lived goroutines for two purposes. One kind
// writes to the stream on behalf of Serve, because the two ends could deadlock if their readers wrote
// directly. The other kind, the outlet's drainer, writes to a local side that is not keeping up. Close
// and Suspend stop these goroutines, and Wait waits for them. All methods are safe for concurrent use.
package link
