// Package uart tracks the settings that a program has requested for a remote UART, and the state that
// the device's owner reports. State is a pure state machine. It consumes controls, and produces controls
// and events. Data does not pass through it.
//
// The Lines of each use.Use own one State. So a front end (PTY, virtual USB stick, RFC 2217, run, the Go port,
// ESPHome) keeps no UART state itself, and never has to interpret KindFailed:
//
//	to                           call
//	change something             Lines.Control(c), which does not wait, or Lines.Do(ctx, c), which returns any refusal
//	read the current state       Lines.Status, which returns a Status
//	be notified of a change      Options.OnEvent, which receives an Event with the Status
//	continue in the next process Use.Save and Use.Resume, whose record contains a Saved
//
// The functions of this package create the controls. If a session is lost, the State restates the
// program's settings, which means that it sends them again in the new session:
//
//	the program         control        a new session
//	sets termios        SetLine        restates it, unless another consumer has changed the settings since
//	sets DTR or RTS     Drive          restates it
//	opens               Opened         begins with the outputs on
//	closes, with HUPCL  Closed         begins with the outputs off
//	holds a break       BeginBreak     restates it, until EndBreak
//	sends a break       Break          does not repeat it
//	drains              Drain          does not repeat it
//
// Each control takes effect after the bytes that were sent before it.
//
// # Failures
//
// If the device refuses a control, the State forgets the request, and Status.Problem says why. Refused
// line settings are the exception. They remain the requested settings, because the device may have
// applied some of them.
//
// While a device is unavailable, controls that a new session would restate do not fail. They are applied
// when the device is back. A change of settings by another consumer is reported as an Event, not as a
// failure. A baud rate counts as the requested one if line.Settings.Near accepts it.
//
// With an age limit, a signal can expire. It then fails with ErrExpired if its program waits for it (expired.go).
//
// A late signal is still applied if it ends a pulse:
//
//   - It turns off a line that the program has turned on, or it comes within 1 s of the open. So a transmitter is always released,
//     but a board's second reset can be late.
//   - It turns a line back on within 10 s, and that line has not rested off for 1 s before. If the line went off right after the
//     open, the limit is 1 s, because a transmitter's program starts like that too.
//
// The end of a break always arrives, and a new session still turns the lines on when it begins.
//
// # Fixed lines
//
// A device's rule or profile can fix DTR or RTS at one level, and an open or close must not change such
// a line. So the owner decides which lines an open raises and a close lowers.
package uart
