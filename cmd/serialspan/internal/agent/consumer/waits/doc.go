// Package waits tracks which programs on this host are waiting for a device, since when, and why.
//
// Attachments, consoles, Go programs, pods and Home Assistant all reach a device in the same three
// steps: the agent resolves a name, connects to the owner, and carries the frames of package session. A
// Tracker observes these steps and changes nothing. So it needs no help from the program, which may be
// built with an older release.
//
//	           a step fails, the stream is silent or ends without the consumer's CLOSE,
//	           or the owner reports that the device is away
//	flowing ─────────────────────────────────────────────────────────────▶ waiting
//	        ◀─────────────────────────────────────────────────────────────
//	           a stream carries a round trip, or Checked finds the cause gone
//
// An ACCEPT alone does not end a wait. On a path that drops large datagrams, a session resumes again
// and again, but no data gets through. So the Tracker needs evidence for each direction. Each stream
// begins with a PING, and the owner sends the PONG after the bytes that it had buffered. That PONG
// shows that the owner's bytes arrive, and an ACK shows that the consumer's bytes arrive.
//
// Stuck bytes are dropped once they are stale, so the next stream may have nothing to send. Such a
// stream ends the wait only after a pause, and the wait continues if the stream's first bytes get stuck
// too.
//
// A wait belongs to a Key and not to a session. So it continues when the program is hung up and
// restarts. While the program makes no attempts, only the caller can find out that the cause is gone:
// see Wait.Idle. An attachment that is refused access gets a Denial instead of a wait.
//
// The package starts no goroutine.
package waits
