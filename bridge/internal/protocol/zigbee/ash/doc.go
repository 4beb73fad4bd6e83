// Package ash implements the assist for Zigbee sticks of Silicon Labs, as two pure state machines, HostSide
// and StickSide. Bytes and monotonic times go in, and bytes and controls come out. It has no goroutines,
// locks or logging.
//
// Such a stick speaks EZSP inside ASH (Silicon Labs UG101). It fails after 6 s without an
// acknowledgement. So each agent terminates ASH locally, with its own frame numbers, and whole EZSP
// frames cross the network. As in UG101, "host" in this package means the program that uses the stick.
//
//	host ── ASH ── HostSide ══ session ══ StickSide ── ASH ── stick
//
// Tap serves a host that sends no acknowledgements, with or without the assist.
//
// # On and off
//
// At first all bytes pass unchanged. A period in which the assist is active is called a run. A run
// begins at a RSTACK that follows a RST from the host. It ends:
//
//   - at RST, RSTACK and ERROR, which are always forwarded;
//   - when the stick has agreed to start its bootloader;
//   - when the host sends bytes that are not a frame.
//
// A stick that has just been powered on may send two RSTACKs: one for the power-on, and then the
// response to RST. Hosts differ in which one they use. So each RSTACK restarts the run, until the stick
// has sent or acknowledged DATA.
//
// Bytes from the stick that are not a frame do not end a run. StickSide holds the bytes since the last flag,
// and forwards them when the host ends the run. So a flashing tool receives the menu of a bootloader
// that was started with a button.
//
// When a run ends, the host first receives the frames that are queued for it. After a run, the frame
// numbers of host and stick differ until the next reset. If the stick continues with ASH before that,
// the host receives ERROR 51, and resets the stick.
//
// # Commands
//
// A command has a deadline on the owner's clock, 6 s after HostSide received it. StickSide drops the command
// after the deadline. HostSide refuses a command that was dropped, or that has no response 1 s after the
// deadline while the stick is unreachable. The refusal is the EZSP response invalidCommand with the
// reason "queue full", and a later response from the stick is dropped. Until the stick is reachable
// again, HostSide then refuses each command immediately. That empties the host's own queue, whose commands
// would otherwise be executed late.
//
// A refusal only means that there was no response. A command that reached the stick just before an
// outage was executed nevertheless.
//
// A command with an older or an encrypted header cannot be refused. Its deadline is 9 s, and then the
// host receives ERROR.
//
// # Wire
//
// The controls are defined in bridge/session/control.go. During a run, the owner's DATA consists of
// records, each with the escapes, the CRC and the flag of an ASH frame. Numbers are unsigned varints.
//
//	count | command | clock, unless command is 0 | EZSP frame
//
// count is the number of earlier records in the run. command is the number of the command that the
// frame responds to. clock is the owner's clock, in ms.
//
// # Restarts
//
// HostSide.Save and StickSide.Handover return the state for the next process. After a restart of the owner there
// is a new session, in which HostSide asks StickSide to adopt its run. StickSide then sends the records that
// HostSide is missing. The stick itself retransmits the frames that were not acknowledged during the restart. The
// host receives ERROR if either state is missing, or if the stick may have restarted: see StickSide.Lose and
// Restarts.
package ash
