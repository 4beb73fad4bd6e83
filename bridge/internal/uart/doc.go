// Package uart turns the state of a local UART into the controls of a session. The UART is one
// that SerialSpan plays for a program: a virtual USB chip, or a PTY whose ioctls are answered.
//
//	the program            method          control
//	sets termios           SetLine         KindLine
//	sets DTR or RTS        Drive           KindModem
//	opens                  Raise           KindModem, for the lines that were on at the start
//	closes, with HUPCL     Drop            KindModem with AtClose
//	sends a break          SetBreak, Break KindBreak
//	flushes                Purge           KindPurge
//	reads the inputs       Modem           none: the owner reports each change
//
// Each control follows the bytes that the use has sent before. Only Confirm and Drain wait for the
// owner. A caller that can fail the program's call uses Confirm; another one shows Problem.
//
// # Fixed lines
//
// An open and a close do not move a line that the device's rule or profile fixes. The owner chooses
// the lines for a control with AtClose, and none with hupcl: off. It also sets the lines at the start
// of each session, so Raise only has to restore that state.
//
// The package starts no goroutine.
package uart
