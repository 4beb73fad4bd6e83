// Package device runs one published device on this host: its port, and the sessions of the consumers
// that use it. It reopens the port whenever the port is lost. A session survives a lost port or a broken
// stream for the rule's hold time. Package publish decides which devices exist and which rules apply to
// them, and passes in the streams that the mesh accepts.
//
//	driver ── slot.Port ── Device ── lease ── link.Owner ══ stream ══ consumer
//	                         └────── lease ── link.Owner ══ stream ══ monitor, or another reader
//
// # Access
//
// A device has one writer, or several if its rule has "busy: share", and up to 64 readers.
//
//   - If the device is not shared and its writer does not read, the port is not read either.
//   - Other consumers never slow the device down. Bytes that do not fit into their windows are
//     dropped, and counted as a gap.
//   - If the user has set a hold time, a session's buffer grows in an outage. A writer's buffer that
//     fills up in an outage causes a gap of unknown size, unless the device can wait (outage_buffer.go).
//   - Several writers take turns, one write each, in order of arrival.
//
// A scheduler may assign the device, as Kubernetes does to pods. Only a new claim can then take the
// device from the previous claim (Claim in session.Open).
//
// A new session behaves like a newly opened tty. It receives nothing that the device sent earlier, and
// the line settings, DTR and RTS of earlier sessions are reset.
//
// Z-Wave sticks need each frame to be acknowledged faster than a remote program can manage. An assistant
// on the owner can acknowledge the frames instead (Assist in session.Open). For a Silicon Labs Zigbee
// stick, an assistant can terminate the ASH protocol (Zigbee in session.Open).
//
// On a Modbus bus, consumers do not write to the port. Each lease has a master, which queues its requests
// on the device's bus and receives only the responses to them (package modbus).
//
// If its rule asks for it, a device keeps a history of its port's traffic (package history). The history
// is independent of sessions, so it also covers times when no consumer was connected. A monitor can
// request it (SinceMillis in session.Open).
//
// An open device is silent if it sends nothing for its rule's Expect, or if it does not respond although
// its profile says that it always does. Detection only observes the traffic, and writes nothing.
// A silent ttyUSB is reopened before its next writer starts, in case its driver has stopped reading.
//
// # Losses
//
// Each lease has a lossTracker, which keeps each loss until the consumer has acknowledged it. Only core.end
// closes a lossTracker. When a port is lost, the writers are immediately notified of the bytes that it may
// not have sent. If a consumer reconnects after its session has ended, the new session reports the losses
// that remained in the tracker, and how many bytes the device has sent since. That number is unknown only
// if the port was closed in the meantime, or the old session has been forgotten.
//
// A new port does not get the rest of an exited program's bytes if the old one has lost some of them (pendingOutput).
//
// # Roles
//
// A lease's role determines how it handles bytes and controls. The roles are writer, reader, monitor,
// replayer (a monitor with history), the Z-Wave and Zigbee assistants, and master (Modbus). The role is
// chosen when the lease begins. If a changed rule is incompatible with the role, the session ends and its
// consumer starts a new one. All roles get the same bytes from the device, so no role can change what
// another one receives.
//
// # Parts and locks
//
// Device only connects its parts. Each part uses those listed below it:
//
//	arbiter      decides which consumers get the device, and queues the others
//	roles        handle the bytes and controls of each lease
//	portManager  opens, dials and closes the port, and records why it is not open
//	pump, bus    read the port, and run Modbus
//	signals      sets DTR, RTS and break
//	settings     holds the overrides of the rule's line settings and outputs, and drains the port
//	modem        tracks the modem lines and the capabilities
//	core         holds the spec, the slot, the leaseSet, the history and the silence detection
//
// Locks are acquired in this order. A goroutine may skip levels, but never acquires an earlier lock while
// it holds a later one:
//
//  1. leaseSet.gate, or pump.reading
//  2. signals.running, or the lock under which a link calls TryWrite and Purge
//  3. bus.mu, an assistant's mu, portManager.mu or modem.sending
//  4. settings.mu, and then lineCheck.setting
//  5. the mu of leaseSet, modem, arbiter, queue, history.Buffer, silence, a lossTracker or EndedSessions
//  6. the locks of the slot, of a port and of a link
//
// The spec and the list of leases are replaced atomically, and are read without a lock. Data therefore
// never waits for an open, or for a change of settings.
//
// # Goroutines
//
// Device.Run has one goroutine for each of these tasks:
//
//   - opening and closing the port
//   - reading the port
//   - watching the modem lines while the device has consumers
//   - detecting silence
//   - detecting pauses of this host
//   - sending each consumer the list of other users
//
// Each session that replays the history has one more goroutine. A short-lived goroutine ends a session
// whose hold time has expired. Run joins them all before it returns. Device.Serve runs on its caller's
// goroutine for as long as the stream lasts, and joins the goroutines of its link.
package device
