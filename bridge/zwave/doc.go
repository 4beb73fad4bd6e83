// Package zwave helps a Z-Wave stick and its program to communicate over a slow or
// interrupted network. It knows the frames of the Serial API (Silicon Labs INS12350). Of
// their contents it knows only a few commands, such as SendData. It has no goroutine, clock
// or log: the caller gives it bytes and times, and it returns bytes.
// This package is part of the agent, and is not designed for use in other programs.
//
// Each side of the Serial API wants each frame acknowledged within 1.6 s. Otherwise it sends
// the frame again, and finally gives up. Over a network the acknowledgement may come too late.
// So a machine beside the sender acknowledges the frame:
//
//	program ── Host ── session over the network ── Stick ── stick
//	        ◀─ ACK                                  ACK ─▶
//
// There are two such machines:
//
//   - Stick, on the stick's node, acknowledges the frames of the stick. The program's own ACK
//     comes later, and Stick drops it. ESPHome's Z-Wave proxy does the same, and no more.
//   - Host, on the program's node, acknowledges the frames of the program. Then the program
//     does not repeat them, so Stick must do that (Stick.Repeats): it sends the frames one by
//     one, and repeats each until the stick acknowledges it.
//
// If the stick is unplugged while it sends a command, Stick answers that it could not
// (Stick.Unplugged). Host gives that answer for a command whose session was lost (Host.SessionBegins).
//
// # Other protocols
//
// A boot loader, XMODEM and a Zniffer speak other protocols over the same port. They switch
// both machines off, until the device is opened again. From then on all bytes pass unchanged.
//
// The program's first byte that can't be part of a frame does that. But a stick also sends stray
// bytes, for example when it restarts. Stick drops them, and switches off only for text or for
// more bytes than a frame has. It then forwards these bytes, so that Host switches off too.
//
// # Networks
//
// A stick answers AskHome with the ID of its Z-Wave network. Home reads the ID from each such
// answer, also from those to the program, because a factory reset changes the network.
//
// # Late commands
//
// A command that the program has given up must not reach the stick: otherwise a door could open
// minutes after the wish. Patience returns how long the program waits for the effect of a frame.
// The session drops older frames. It also drops a command that the program has aborted, when the
// program goes on with another frame (Host.GaveUp).
package zwave
