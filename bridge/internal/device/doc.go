// Package device runs one published device of this node: its port, and the
// sessions of the consumers that use it. It opens the port again whenever it was
// lost. A session outlives a lost port and a broken stream for the rule's hold
// time. Package publish decides which devices there are, and under which rule,
// and hands over the streams that the mesh accepts.
//
//	driver ── slot.Port ── Device ── lease ── link.Link ══ stream ══ consumer
//	                         └────── lease ── link.Link ══ stream ══ monitor, or another reader
//
// # Who has the device
//
// A device has one writer, or several if its rule says "share", and up to 64 readers.
//
//   - The only writer of a device that is not shared slows the device down when it
//     does not read.
//   - All others slow nobody down. They miss what does not fit into their windows,
//     as a counted gap.
//   - Several writers take turns, one write each, in the order in which they came.
//
// Where a scheduler assigns the device, as Kubernetes does to pods, only its next
// claim takes the device from the claim before (Claim in session.Open).
//
// A new session finds the device as a program finds a tty that it opens: it gets
// nothing that the device sent before, and the line settings, DTR and RTS of
// earlier sessions are reset.
//
// Z-Wave sticks want each frame acknowledged sooner than a program far away can do
// it. An assistant beside the stick acknowledges them then (Assist in session.Open).
// For a Zigbee stick of Silicon Labs an assistant ends ASH (Zigbee in session.Open).
//
// On a Modbus bus no consumer writes to the port. Each lease has a master that queues its
// requests on the device's bus, and gets only their answers (package modbus).
//
// If its rule says so, a device keeps a history of what passed its port, in memory.
// With keep_history, a historyFile stores the device's bytes of it for the next process.
// The history belongs to no session, so it is complete when consumers were away. A
// monitor can ask for it (SinceMillis in session.Open).
//
// An open device is silent if it sends nothing for its rule's Expect, or does not answer although its
// profile says that it always does. The device only counts bytes for that, and writes none.
// A silent ttyUSB is reopened before its next writer begins, in case its driver has stopped reading.
//
// # Losses
//
// Each lease has an account. It keeps each loss until the consumer has confirmed it, and core.end is the only
// place that closes it. Writers learn what a port may not have sent at the moment when the port is lost. A
// consumer that comes back after the end of its session learns what is left in the account, and how many
// bytes the device has sent since. That number is unknown only if the port was closed meanwhile, or the
// session is forgotten.
//
// # Roles
//
// What a lease does with bytes and controls is one value, its role: writer, reader, monitor,
// replayer (a monitor with history), assistant (Z-Wave, Zigbee) or master (Modbus). The role is chosen when
// the lease begins. If the role does not fit a changed rule, the session ends and its consumer begins
// a new one. Each role gets the same bytes of the device, so none can change what another gets.
//
// # Parts and locks
//
// Device only connects its parts. Each uses the parts below it, and core:
//
//	arbiter      who gets the device; its queue
//	roles        one for each lease
//	portManager  opens, dials and closes the port; why there is none
//	pump, bus    read the port; run Modbus
//	signals      move DTR, RTS and break
//	settings     line settings and outputs beyond the rule; drains
//	modem        the modem lines as last seen; capabilities
//	core         the Want, the slot, the leaseSet, history and silence
//
// Locks are taken in this order. A goroutine may skip any, and never takes an earlier one:
//
//  1. leaseSet.gate, or pump.reading
//  2. signals.running, or the lock under which a link calls TryWrite and Purge
//  3. bus.mu, assistant.mu, portManager.mu or modem.telling
//  4. settings.mu, and then lineCheck.setting
//  5. the mu of leaseSet, modem, arbiter, queue, history, silence, an account or EndedSessions
//  6. the locks of the slot, of a port and of a link
//
// The Want and the list of leases are replaced whole and read without a lock. So bytes never wait
// for an open, or for a change of settings.
//
// # Goroutines
//
// Device.Run has one goroutine that opens and closes the port, one that reads it,
// one that watches its modem lines while somebody uses the device, one that notices
// its silence, one that notices that the host stands still, and one that tells the users of each other.
// Each session that reads history has one more, and a session whose hold time is over has a short one that
// ends it. Run joins them all before it returns. Device.Serve runs on its caller's goroutine as long as the
// stream lasts, and joins the goroutines of its link.
package device
