// Package zwave helps a Z-Wave stick and its program to communicate over a slow or
// interrupted network. It knows the frames of the Serial API (Silicon Labs INS12350). Of
// their contents it knows only a few commands, such as SendData. It has no goroutine, clock
// or log: the caller gives it bytes and times, and it returns bytes.
//
// Each side of the Serial API wants each frame acknowledged within 1.6 s. Otherwise it sends
// the frame again, and finally gives up. Over a network the acknowledgement may come too late.
// So a state machine on the sender's host acknowledges the frame:
//
//	program ── Host ── session over the network ── Stick ── stick
//	        ◀─ ACK                                  ACK ─▶
//
// There are two such state machines:
//
//   - Stick runs on the owner, and acknowledges the frames of the stick. The program's own ACK
//     arrives later, and Stick drops it. ESPHome's Z-Wave proxy does only this much.
//   - Host runs on the consumer, and acknowledges the frames of the program. The program then does
//     not retransmit them, so Stick must do that (Stick.Repeats): it sends the frames one by one,
//     and retransmits each until the stick acknowledges it.
//
// If the stick is unplugged while it transmits a command, Stick responds on its behalf that the command
// has failed (Stick.Unplugged). Host gives the same response to a command whose session was lost
// (Host.SessionBegins).
//
// # Other protocols
//
// A boot loader, XMODEM and a Zniffer use other protocols on the same port. These protocols switch both
// state machines off, until the device is opened again. While they are off, all bytes pass unchanged.
//
// A single byte from the program that cannot be part of a frame switches them off. A stick, however,
// also sends stray bytes in normal operation, for example when it restarts. Stick drops these, and
// switches off only if they are text, or more than a frame can hold. It then forwards these bytes, so
// that Host switches off too.
//
// # Networks
//
// A stick responds to AskHome with the ID of its Z-Wave network. Home reads the ID from every such
// response, including responses to the program's own requests, because a factory reset changes the ID.
//
// # Node IDs
//
// Z-Wave JS switches a stick with Long Range to 16-bit node IDs, with SetNodeIDType. A stick that restarts uses 8
// bits again, and says so in a "started" frame. If nobody has received that frame, the program misreads every
// report. NodeIDs therefore watches for the setting, and repeats it whenever the stick may have lost power. It never
// resets the stick. It works with and without Host and Stick. The caller calls Forget if a different program starts.
//
// The program's frames wait for the stick's response, at most 1.6 s. The program receives neither that response nor
// the stick's ACK, which it would mistake for the ACK of its waiting frame.
//
// # Late commands
//
// A command that the program has given up on must not reach the stick: otherwise a door could open
// minutes after the user asked for it. Patience returns how long the program waits for the effect of a
// frame. The session drops older frames. It also drops a command that the program has aborted, once the
// program sends another frame (Host.GaveUp).
package zwave
