// Package bridge connects serial devices with the applications that use them. It has
// no code of its own: the packages below do the work. The tests here run an owner and
// its consumers together.
//
//	        owner                                              consumer
//	publish     which ttys are devices of this node    attach   applications: PTY, TCP, RFC 2217
//	profile     their settings and rules               client   Go programs: ports, monitors
//	                                                   use      one application's use of a device
//	internal/device     a device and its sessions      internal/pty  terminals
//	internal/slot       its port, and who writes       handover      gives terminals to the next process
//	internal/port       ttys;  publish/internal/uevent, pathwatch  hot-plug
//
//	        both
//	session        the protocol on a stream: offsets, windows, liveness
//	internal/link  one side of a session, with its stream and its local side
//	line, capture, rfc2217                             values and codecs
//
// The program dials and accepts the streams. So these packages do not import mesh, and
// they use only values of package registry, such as Device.
//
//	tty ── Port ── Device ── lease ── Link ══ stream ══ Link ── Use ── attachment ── PTY, TCP client
//	       └────────── Publisher ───────┘             └────────── Attacher ─────┘    client.Port
//
// # The way of a byte
//
// Each direction has two goroutines, one at each end. While the local side keeps up,
// there is no queue between them:
//
//	reader of the port   Read ─▶ End.Write ─▶ End.Output ─▶ stream.Write
//	reader of the stream stream.Read ─▶ Decode ─▶ End.Input ─▶ TryWrite to the PTY
//
// The way from the PTY to the port is the same. Bytes that the local side does not take
// at once wait in the queue of the link's outlet. The session's window bounds this queue.
// A goroutine empties it, and ends when it is empty. So a slow application delays only its
// own session, and never stops the reader of the stream.
//
// Acknowledgements travel with data where they can. The timer and the reader of the
// stream never write to it: they start a short goroutine. Otherwise the readers of both
// ends could each wait for the other to read, a deadlock.
//
// # Outages
//
//	stream breaks    The consumer dials again at once, then after 50 ms .. 2 s, or when Watch
//	                 signals. Both ends keep unacknowledged bytes and resume by offsets.
//	hold is over     The owner frees the device; the consumer hangs up the application. The
//	                 owner's rule sets the hold time, and each ACCEPT carries it.
//	owner restarted  A new session begins. Unacknowledged bytes are a counted gap, which a
//	                 CONTROL reports to the other end. They are never sent again.
//	device unplugged The session waits for hold, then the owner sends CLOSE 5. If the device
//	                 comes back, at any port, the owner sets everything again and writes
//	                 what is still queued. What the driver may have lost is a gap (KindLoss).
//	device moved     The old owner delivers the bytes that it has, then sends CLOSE 10.
//	consumer         With attach.Config.Files, the next process goes on with PTY and session.
//	restarted        If the consumer was killed, only the PTY survives; there is a gap.
//	kicked           The consumer asks again for hold, without the right to kick, then hangs
//	                 up the application. It gets that right back with the device.
//
// Package internal/device decides which of several consumers has a device. Package use
// has the states of one application's use.
package bridge
