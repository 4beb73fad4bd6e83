// Package waits knows which programs of this machine wait for a device, since when, and why.
//
// Attachments, consoles, Go programs, pods and Home Assistant all reach a device in the same
// three steps: the agent resolves a name, dials the owner, and carries the frames of package
// session. A Tracker observes these steps and changes nothing. So it needs no help from the
// program, which may be built with an older release.
//
//	           a step fails, the stream ends without the consumer's CLOSE,
//	           or the owner reports that the device is away
//	flowing ─────────────────────────────────────────────────────────────▶ waiting
//	        ◀─────────────────────────────────────────────────────────────
//	           a stream carries a round trip, or Checked finds the cause gone
//
// An ACCEPT alone does not end a wait. On a path that drops large datagrams, a session resumes
// again and again, and no byte gets through. Each stream begins with a PING, and its PONG
// follows the bytes that the owner had kept. So that PONG shows that the owner's bytes arrive,
// and an ACK shows it for the consumer's. Stuck bytes are dropped when they are stale, and the next
// stream then has nothing to send. Such a stream ends the wait only after a pause, and the wait
// goes on if the stream's first bytes get stuck too.
//
// A wait belongs to a Key and not to a session. So it goes on when the program is hung up and
// starts again. While the program does not try, only the caller can find out that the cause is
// gone: see Wait.Idle. An attachment that is refused access gets a Denial instead of a wait.
//
// The package starts no goroutine.
package waits
