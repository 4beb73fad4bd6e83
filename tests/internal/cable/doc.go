// Package cable says what a local serial port does, so that tests can compare each way in with it.
//
//	History ─┬─ Model, changed by the rows of docs/reference/cable.md ── what must happen
//	         └─ package program ─ a way in ─ a UART ────────── what happens
//
// A History is text. A semicolon is a pause, and a comma joins calls without one:
//
//	open; set 9600e71, write a, drain; restart owner; close
//
// The program's calls:
//
//	open, close          a further open, and the close of the latest one; the first open sets raw
//	                     mode, CLOCAL and HUPCL
//	exit                 the program ends without a close; the next call starts it again
//	lock                 TIOCEXCL
//	set 9600e71          speed and framing
//	speed 4000000        the speed alone; 0 is B0
//	write a, drain       one byte; tcdrain
//	poll, read, flush    wait for a byte; take it; TCIOFLUSH
//	dtr on, rts off      one output
//	break
//	clocal off
//
// What happens around the program:
//
//	root                 as the first step: the agents have all of root's rights, not the systemd unit's
//	say A                the device sends a byte
//	dcd off              the device changes the carrier
//	other 4800n81        another program opens the port, sets the line and closes it
//	restart owner        or consumer; kill is the same with SIGKILL
//	replug
//	outage 3s, CALLS     the network fails during the calls, for less than the device's hold
//	blackout             the network fails for longer than that
//
// The package has only values: no I/O, no clock and no goroutine.
package cable
