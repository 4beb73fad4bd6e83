// Package ash is the assist for Zigbee sticks of Silicon Labs, as two pure machines: bytes and
// monotonic times go in, bytes and controls come out. It has no goroutines, locks or logging.
//
// Such a stick speaks EZSP inside ASH (Silicon Labs UG101). It fails after 6 s without an
// acknowledgement. So each node ends ASH, with its own frame numbers, and whole EZSP frames cross the
// network. The host is the program that uses the stick.
//
//	host ── ASH ── Near ══ session ══ Far ── ASH ── stick
//
// # On and off
//
// At first all bytes pass unchanged. A run begins at a RSTACK that follows a RST of the host. It ends:
//
//   - at RST, RSTACK and ERROR, which always pass;
//   - when the stick has agreed to start its bootloader;
//   - at bytes of the host that are no frame.
//
// A stick that has just got power may send two RSTACKs: its own, and then the answer to RST. Hosts differ in which
// one they take. So a RSTACK begins the run again until the stick has sent or acknowledged DATA.
//
// Bytes of the stick that are no frame do not end a run. Far holds those since the last flag, and passes them on
// when the host ends the run. So a flasher gets the menu of a bootloader that a button has started.
//
// The host first gets the frames that wait for it. After a run the numbers of host and stick differ
// until the next reset. If the stick goes on with ASH meanwhile, the host gets ERROR 51, and resets it.
//
// # Commands
//
// A command has a deadline on the owner's clock, 6 s after Near took it. Far drops it after that. Near
// refuses a command that was dropped, or that has no answer 1 s later while the stick is out of reach.
// The refusal is the EZSP answer invalidCommand with the reason "queue full", and a later answer is
// dropped. Until the stick is back, Near then refuses each command at once. That empties the host's own
// queue, whose commands would otherwise be carried out late.
//
// A refusal means "no answer". A command that reached the stick just before an outage was carried out.
//
// A command with an older or an encrypted header cannot be refused. It has 9 s, and then the host gets ERROR.
//
// # Wire
//
// The controls are in bridge/session/control.go. During a run the owner's DATA are records, each with
// the escapes, the CRC and the flag of an ASH frame. Numbers are unsigned varints.
//
//	count | command | clock, unless command is 0 | EZSP frame
//
// count is how many records the run had before. command is the number of the command that the frame
// answers. clock is the owner's, in ms.
//
// # Restarts
//
// Near.Save and Far.Handover return the state for the next process. After a restart of the owner
// there is a new session, in which Near asks for its run. Far then sends the records that Near lacks.
// The stick repeats by itself what nobody has acknowledged meanwhile. If either state is missing, the
// host gets ERROR. So it does if the stick may have started anew: see Far.Lose and Restarts.
package ash
